// The flags of `pegasus migrate`, and the addresses in them.

import { existsSync } from "node:fs";
import { bool, path, text, type Values } from "../../../src/config/field.ts";
import { UsageError } from "../../process/command_line.ts";
import { readCredential } from "../../process/saved_text.ts";
import type { Endpoint } from "./connection.ts";

export const FLAGS = {
  from: text({
    default: "",
    doc:
      "Source: redis://[USER@]HOST[:PORT], rediss:// for TLS, an RDB or AOF file, or an append-only directory; required",
  }),
  to: text({ default: "", doc: "Target gateway, as a redis:// or rediss:// URL; required" }),
  "from-password-file": path({ default: "", doc: "File that contains the source's password" }),
  "to-password-file": path({ default: "", doc: "File that contains the target's password" }),
  "tls-ca": path({ default: "", doc: "PEM file with additional CA certificates to trust" }),
  "tls-cert": path({ default: "", doc: "PEM file with a client certificate for the source" }),
  "tls-key": path({ default: "", doc: "PEM file with the private key of --tls-cert" }),
  finish: bool({
    default: false,
    doc: "Finish without being asked, as soon as the source has no more writes",
  }),
  replace: bool({ default: false, doc: "Delete the keys that the target databases already have" }),
  merge: bool({ default: false, doc: "Add the keys of a file to those of the target" }),
  "dry-run": bool({ default: false, doc: "Check both sides and print what would be copied" }),
  json: bool({ default: false, doc: "Print progress and results as JSON Lines" }),
} as const;

export type Flags = Values<typeof FLAGS>;

export const USAGE = [
  "Moves the data of a running Redis or Valkey server, or of its files, to a Redis gateway",
  "(docs/migrate/from-redis.md).",
  "",
  "Usage: pegasus migrate --from redis://OLD:6379 --to redis://GATEWAY:6379 [flags]",
  "       pegasus migrate --from dump.rdb|appendonlydir --to redis://GATEWAY:6379 [flags]",
].join("\n");

const DEFAULT_PORT = 6379;

/** Whether the source is a server. HOST:PORT counts as a URL, and so does a mistyped one, which must not be echoed as a path. */
export function isServer(from: string): boolean {
  return !existsSync(from) && /:\/|:\d+$|:.*@|^(redis|valkey)s?(:|;|\/\/)/i.test(from);
}

/** @throws {UsageError} Its message never repeats the URL, which may contain a password */
export function endpointOf(flags: Flags, side: "from" | "to"): Endpoint {
  const invalid = (why: string) => new UsageError(`Invalid value for --${side}: ${why}`);
  const given = flags[side];
  if (/^(redis|valkey)s?(:\/(?!\/)|;|\/)/i.test(given)) {
    throw invalid('the scheme must be followed by "://"');
  }
  if (/:\/\/.*[/?#].*@/.test(given)) {
    throw invalid(`the password has a "/", "?" or "#"; use --${side}-password-file`);
  }
  const url = URL.parse(given.includes("://") ? given : `redis://${given}`);
  if (url === null || url.hostname === "" || !/^(redis|valkey)s?:$/.test(url.protocol)) {
    throw invalid("expected redis://HOST:PORT or rediss://HOST:PORT");
  }
  if (!/^(\/0?)?$/.test(url.pathname + url.search + url.hash)) {
    throw invalid("the URL must end with the port, because all databases keep their numbers");
  }
  const decoded = (part: string): string => {
    try {
      return decodeURIComponent(part);
    } catch {
      throw invalid('write a "%" in the user name or password as %25');
    }
  };
  const file = flags[`${side}-password-file`];
  const password = file === ""
    ? decoded(url.password)
    : readCredential(file, "the password file").replace(/\r?\n$/, "");
  if (url.username !== "" && password === "") {
    throw invalid(`the user has no password; use --${side}-password-file`);
  }
  const port = Number(url.port || DEFAULT_PORT);
  const pem = (path: string, what: string) => path === "" ? undefined : readCredential(path, what);
  const tls = {
    ca: pem(flags["tls-ca"], "the CA file"),
    cert: pem(side === "from" ? flags["tls-cert"] : "", "the certificate file"),
    key: pem(side === "from" ? flags["tls-key"] : "", "the key file"),
  };
  return {
    name: `the ${side === "from" ? "source" : "target"} ${url.hostname}:${port}`,
    hostname: url.hostname.replace(/^\[|\]$/g, ""),
    port,
    tls: /^(redis|valkey)s:$/.test(url.protocol) ? tls : undefined,
    user: decoded(url.username),
    password,
  };
}
