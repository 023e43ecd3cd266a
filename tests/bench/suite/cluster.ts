// A onebox of the suite's own, started, loaded and stopped by the commands its users type.

import { openCluster } from "../../../src/client/mod.ts";
import { Probe } from "../../../roles/tools/onebox/probe.ts";
import { pathsOf, waitFor } from "../../../roles/tools/onebox/processes.ts";
import { readState } from "../../../roles/tools/onebox/state.ts";
import type { Report } from "../../../roles/tools/bench/report.ts";
import type { Line } from "./lines.ts";
import { type Buckets, parseSample, type Sample, sumOf } from "./samples.ts";

const ROOT = new URL("../../../", import.meta.url).pathname;
const OPERATIONS_MIN = 500;
/** Time in which a lost server is missed, and in which it has everything again. */
const HEALTH_MS = 300_000;

/** A result and its peer's, if it had one. */
export type Result = Report & { readonly against?: Report };

/** See the file comment. */
export class SuiteCluster {
  /** Those that have not been stopped. */
  static readonly #running = new Set<SuiteCluster>();

  readonly #dir: string;
  /** Flags that say which cluster it is. */
  readonly #place: readonly string[];
  /** By server. */
  readonly #httpPorts = new Map<string, number>();
  /** Delays of event loops of servers that were killed. */
  readonly #ended: Buckets[] = [];

  #stopping: Promise<void> | undefined;

  private constructor(dir: string, place: readonly string[]) {
    this.#dir = dir;
    this.#place = place;
    SuiteCluster.#running.add(this);
  }

  /** Stops what runs, as when the suite is interrupted. */
  static async stopAll(): Promise<void> {
    // A benchmark ends its peers and waits for what is outstanding: while a server answers.
    for (const child of children) {
      try {
        child.kill("SIGINT");
      } catch {
        // It ended by itself.
      }
      await child.status;
    }
    for (const cluster of SuiteCluster.#running) await cluster.stop();
  }

  /** @param settings Lines of the configuration file. @throws {Error} If it does not start. */
  static async start(
    flags: readonly string[] = [],
    settings: readonly string[] = [],
  ): Promise<SuiteCluster> {
    const dir = Deno.makeTempDirSync({ prefix: "pegasus-suite-" });
    const config = `${dir}/settings.toml`;
    Deno.writeTextFileSync(config, settings.map((line) => `${line}\n`).join(""));
    const place = ["--dir", `${dir}/onebox`, "--port-base", "0", "--config", config];
    const cluster = new SuiteCluster(dir, place);
    try {
      await task(["onebox", "start", "--detach", ...place, ...flags]);
      await cluster.#findHttp();
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return cluster;
  }

  /** "host:port" of its meta server. */
  get meta(): string {
    return this.#servers("meta")[0]!.address;
  }

  /** Runs a line. @param scale Factor of its operations. @throws {Error} If operations failed. */
  async run(line: Line, scale: number): Promise<Result> {
    const out = `${this.#dir}/result.json`;
    const scaled = (count: number) => String(Math.max(OPERATIONS_MIN, Math.round(count * scale)));
    const { workload, records, operations, warmUp, flags = [] } = line;
    await task([
      "bench",
      ...["--meta", this.meta, "--workload", workload, "--records", String(records)],
      ...["--operations", scaled(operations), "--out", out, ...flags],
      ...(warmUp === undefined ? [] : ["--warm-up", warmUp === 0 ? "0" : scaled(warmUp)]),
    ]);
    return JSON.parse(Deno.readTextFileSync(out));
  }

  /** What the servers of a role say of themselves, in their order. */
  samples(role: "meta" | "replica"): Promise<Sample[]> {
    return Promise.all(
      this.#servers(role).map(async ({ name }) => {
        const answer = await fetch(`http://127.0.0.1:${this.#httpPorts.get(name)}/metrics`);
        return parseSample(await answer.text());
      }),
    );
  }

  /** What the servers of a role have written to their logs. */
  logs(role: "meta" | "replica"): string {
    const outputs = this.#servers(role).map(({ name }) =>
      Deno.readTextFileSync(pathsOf(`${this.#dir}/onebox`, name).outputFile)
    );
    return outputs.join("\n");
  }

  /** How late timers of its replica servers fired since they started, all together. */
  async delays(): Promise<Buckets> {
    const samples = await this.samples("replica");
    return sumOf([...this.#ended, ...samples.map(({ delays }) => delays)]);
  }

  /**
   * Kills the last replica server, and starts it without data once it is missed.
   *
   * @returns Seconds from its start until every partition has all its replicas again.
   * @throws {Error} If that takes minutes.
   */
  async relearn(): Promise<number> {
    const { name } = this.#servers("replica").at(-1)!;
    const last = (await this.samples("replica")).at(-1)!;
    await task(["onebox", "kill", name, ...this.#place]);
    this.#ended.push(last.delays);
    Deno.removeSync(pathsOf(`${this.#dir}/onebox`, name).dataDir, { recursive: true });
    const client = openCluster({ meta: [this.meta] });
    const isWhole = async () => {
      const { health } = await client.admin.listTables();
      return [...health.values()].every(({ unhealthy }) => unhealthy === 0);
    };
    try {
      const isMissed = await waitFor(async () => !(await isWhole()), HEALTH_MS, 100);
      await task(["onebox", "start-one", name, ...this.#place]);
      await this.#findHttp();
      const startedAt = performance.now();
      if (isMissed && await waitFor(isWhole, HEALTH_MS, 100)) {
        return (performance.now() - startedAt) / 1000;
      }
      throw new Error(`"${name}" was ${isMissed ? "not whole again" : "not missed"} in minutes`);
    } finally {
      await client.close();
    }
  }

  /** Stops the servers and removes their data. */
  stop(): Promise<void> {
    // An interrupted run stops what its chapter is about to stop.
    return this.#stopping ??= this.#stop();
  }

  async #stop(): Promise<void> {
    if (readState(`${this.#dir}/onebox`) !== undefined) {
      await task(["onebox", "stop", "--dir", `${this.#dir}/onebox`]);
    }
    Deno.removeSync(this.#dir, { recursive: true });
    SuiteCluster.#running.delete(this);
  }

  async #findHttp(): Promise<void> {
    const probe = new Probe("onebox", [this.meta]);
    try {
      for (const { name, address } of [...this.#servers("meta"), ...this.#servers("replica")]) {
        this.#httpPorts.set(name, await probe.httpPort(address));
      }
    } finally {
      await probe.close();
    }
  }

  #servers(role: string) {
    const servers = readState(`${this.#dir}/onebox`)?.servers ?? [];
    return servers.filter((server) => server.role === role);
  }
}

/** The commands that run. */
const children = new Set<Deno.ChildProcess>();

async function task(args: readonly string[]): Promise<void> {
  const child = new Deno.Command(Deno.execPath(), {
    args: ["task", "--quiet", ...args],
    cwd: ROOT,
    stdin: "null",
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  children.add(child);
  const { code, stdout, stderr } = await child.output();
  children.delete(child);
  if (code === 0) return;
  const said = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes)).join("").trim();
  throw new Error(`deno task ${args.join(" ")}\nended with ${code}:\n${said}`);
}
