// `pegasus health`: asks a server over HTTP whether it does its work, for container health checks, service
// managers and scripts on machines without other tools. Exit code 0: yes; 1: no, with the reason; 2: wrong
// usage. Paths: docs/reference/http.md.

import { type AnySetting, bool, duration, text } from "../../src/config/field.ts";
import { fromEnvironment } from "../../src/config/environment.ts";
import { readFlags } from "../../src/config/flags.ts";
import { processEnvironment } from "../process/environment.ts";
import { fileProblem } from "../process/file_problem.ts";
import { flagLines } from "../../src/config/help.ts";
import { readText } from "../process/saved_text.ts";

/** The flags of `pegasus health`. */
export const FLAGS = {
  "tls-ca": text({ default: "", doc: "PEM file with the CA certificate of an HTTPS server" }),
  http: text({
    default: "127.0.0.1:34900",
    pattern: /^(https?:\/\/)?(\[[^\]]+\]|[^:/]+):\d{1,5}$/,
    expected: "HOST:PORT, optionally after http:// or https://",
    doc: "The server's --http address; HTTPS is used with --tls-ca",
  }),
  live: bool({ default: false, doc: "Check only that the process is alive (/healthz)" }),
  timeout: duration({
    default: "2s",
    min: "10ms",
    max: "1m",
    doc: "Timeout after which the check fails",
  }),
} as const;

function healthHelp(): string {
  return [
    "Checks whether a server is ready. Exit code: 0 if it is, 1 if not, 2 for a usage error.",
    "",
    "Usage: pegasus health [flags]",
    "",
    ...flagLines(Object.entries<AnySetting>(FLAGS)),
  ].join("\n");
}

/** What a server said. */
export interface Health {
  readonly healthy: boolean;
  /** For people. */
  readonly reason: string;
}

/** Asks one server once. @param authority PEM text; "" = those of the system. @param address "host:port", or a URL without a path. */
export async function askHealth(
  address: string,
  path: string,
  timeoutMs: number,
  authority = "",
): Promise<Health> {
  // Only a server that encrypts has an authority.
  const scheme = authority === "" ? "http" : "https";
  const base = /^https?:/.test(address) ? address : `${scheme}://${address}`;
  try {
    using client = Deno.createHttpClient(authority === "" ? {} : { caCerts: [authority] });
    const signal = AbortSignal.timeout(timeoutMs);
    const answer = await fetch(`${base}${path}`, { signal, client });
    const said = (await answer.text()).trim();
    return { healthy: answer.status === 200, reason: said === "" ? `${answer.status}` : said };
  } catch (error) {
    const timedOut = error instanceof DOMException && error.name === "TimeoutError";
    // What went wrong in the network is the cause of what fetch throws.
    const cause = error instanceof Error && error.cause !== undefined ? error.cause : error;
    const reason = timedOut
      ? `no response within ${timeoutMs} ms`
      : cause instanceof Error
      ? cause.message
      : String(cause);
    // What a server says that was greeted without TLS.
    const hint = base.startsWith("http:") && /invalid HTTP version/.test(reason)
      ? "; if the server uses TLS, use https:// and pass its CA certificate with --tls-ca"
      : "";
    return { healthy: false, reason: `${base}: ${reason}${hint}` };
  }
}

/** Runs the role. @returns The exit code. */
export async function runHealth(args: readonly string[]): Promise<number> {
  const fields = new Map<string, AnySetting>(Object.entries(FLAGS));
  const { given, words, help, problems } = readFlags(fields, args);
  if (help) {
    console.log(healthHelp());
    return 0;
  }
  const all = [...problems, ...words.map((word) => `Unexpected argument "${word}"; see --help`)];
  const values = new Map<string, unknown>();
  for (const [name, field] of fields) {
    const written = given.get(name) ??
      (name === "http" || name === "tls-ca"
        ? fromEnvironment(processEnvironment(), name)
        : undefined);
    const parsed = written === undefined ? undefined : field.parse(written);
    if (parsed?.ok === false) {
      all.push(`Invalid value for --${name}: got "${written}", expected ${parsed.expected}`);
    }
    values.set(name, parsed?.ok === true ? parsed.value : field.default);
  }
  if (all.length > 0) {
    console.error(all.join("\n"));
    return 2;
  }
  const path = values.get("live") === true ? "/healthz" : "/readyz";
  const file = String(values.get("tls-ca"));
  let authority: string;
  try {
    authority = file === "" ? "" : readText(file);
  } catch (error) {
    console.error(fileProblem("read", `the --tls-ca file "${file}"`, error).message);
    return 2;
  }
  const timeoutMs = Number(values.get("timeout"));
  const health = await askHealth(String(values.get("http")), path, timeoutMs, authority);
  (health.healthy ? console.log : console.error)(health.reason);
  return health.healthy ? 0 : 1;
}
