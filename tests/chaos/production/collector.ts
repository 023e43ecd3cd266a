// The endpoint to which the servers of the suite "production" export spans. It only counts them, because it exists to be away.

import { reservePort } from "../../support/ports.ts";

export class Collector {
  exports = 0;
  readonly #port = reservePort();
  #server: Deno.HttpServer | undefined;

  /** The environment of a server that exports to it. */
  get env(): Record<string, string> {
    return {
      OTEL_DENO: "true",
      OTEL_DENO_CONSOLE: "ignore",
      OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${this.#port}`,
      OTEL_EXPORTER_OTLP_TIMEOUT: "2000",
    };
  }

  start(): void {
    const options = { hostname: "127.0.0.1", port: this.#port, onListen() {} };
    this.#server = Deno.serve(options, async (request) => {
      await request.arrayBuffer();
      if (request.url.endsWith("/v1/traces")) this.exports++;
      return new Response();
    });
  }

  async stop(): Promise<void> {
    await this.#server?.shutdown();
    this.#server = undefined;
  }
}
