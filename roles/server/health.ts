// `pegasus health`: asks a server over HTTP whether it does its work, for container health checks, service
// managers and scripts on machines without other tools. Exit code 0: yes; 1: no, with the reason; 2: wrong
// usage. Paths: docs/reference/http.md.

import { messageOf } from "../../src/base/errors.ts";
import { bool, duration, text, type Values } from "../../src/config/field.ts";
import { fromEnvironment } from "../../src/config/environment.ts";
import { refuseWords, runCommand, UsageError } from "../process/command_line.ts";
import { processEnvironment } from "../process/environment.ts";
import { readCredential } from "../process/saved_text.ts";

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

const USAGE =
  `Checks whether a server is ready. Exit code: 0 if it is, 1 if not, 2 for a usage error.

Usage: pegasus health [flags]`;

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
    const reason = timedOut ? `no response within ${timeoutMs} ms` : messageOf(cause);
    // What a server says that was greeted without TLS.
    const hint = base.startsWith("http:") && /invalid HTTP version/.test(reason)
      ? "; if the server uses TLS, use https:// and pass its CA certificate with --tls-ca"
      : "";
    return { healthy: false, reason: `${base}: ${reason}${hint}` };
  }
}

/** Runs the role. @returns The exit code. */
export function runHealth(args: readonly string[]): Promise<number> {
  const variable = (name: string): string | undefined =>
    name === "http" || name === "tls-ca" ? fromEnvironment(processEnvironment(), name) : undefined;
  return runCommand(USAGE, FLAGS, args, check, variable);
}

async function check(flags: Values<typeof FLAGS>, words: readonly string[]): Promise<void> {
  refuseWords(words);
  const { http, live, timeout, "tls-ca": file } = flags;
  let authority: string;
  try {
    authority = readCredential(file, `the --tls-ca file "${file}"`);
  } catch (error) {
    throw new UsageError(messageOf(error));
  }
  const health = await askHealth(http, live ? "/healthz" : "/readyz", timeout, authority);
  if (!health.healthy) throw new Error(health.reason);
  console.log(health.reason);
}
