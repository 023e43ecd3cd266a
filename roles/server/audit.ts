// Who changed the cluster, from where, how it ended, and who was turned away. Plain entries, so that a
// shard's thread can hand its own to the control part. Invariants: nothing secret gets into an entry;
// changes are all kept, refusals and failures up to a rate, so that neither a stranger nor a user can fill the disk
// with them. docs/operate/security/audit.md, "Audit".

import { Err, errorName } from "../../src/base/errors.ts";
import { LineLimit } from "../../src/observe/line_limit.ts";
import type { Logger } from "../../src/observe/logger.ts";
import { ASKING_COMMANDS } from "./remote_commands.ts";
import type { AuditedCall, CallAudit } from "../../src/rpc/options.ts";
import { type Principal, Rank } from "../../src/schema/access.ts";
import type { RemoteCommand } from "../../src/schema/messages/meta_rpc.ts";
import type { RequestOf } from "../../src/schema/messages/rpc.ts";

/** One entry. */
export interface AuditEntry {
  /** Name of the user, "@cluster" for callers with the cluster's secret, "@token" that of HTTP, "" for an unknown one. */
  readonly who: string;
  /** Where from; "http" for all of HTTP, whose server has its callers behind a door (http/front.ts). */
  readonly from: string;
  /** Name of the request, or "connect"; the path of HTTP. */
  readonly action: string;
  /** What was asked for; "" = it was refused before it was read. */
  readonly request: string;
  /** "OK", the name of the error, or "HTTP 404". */
  readonly outcome: string;
  readonly detail: string;
}

/** Takes an entry. */
export type AuditSink = (entry: AuditEntry) => void;

const REQUEST_CHARACTERS_MAX = 1000;
/** Refused callers, refused and failed requests kept, each kind: so many a second. */
const REFUSED_MAX = 20;

/** A host that keeps being refused for the same reason gets one entry per this interval. */
const REPEAT_MS = 10_000;

const monotonicMs = () => performance.now();

/** Entries of one kind up to a rate; the next one says how many were left out. */
function limited(sink: AuditSink, now: () => number): AuditSink {
  const limit = new LineLimit(REFUSED_MAX, 1000);
  return (entry) => {
    const held = limit.admit(`${entry.action} ${entry.outcome}`, now());
    if (held === 0) sink(entry);
    else if (held > 0) sink({ ...entry, detail: `${entry.detail} (and ${held} more like it)` });
  };
}

/** What the network tells, as entries. */
export function callAudit(sink: AuditSink, now = monotonicMs): CallAudit {
  const keep = limited(sink, now);
  const repeats = new LineLimit(REFUSED_MAX, REPEAT_MS, 1);
  return {
    ended(call) {
      if (isQuestion(call)) return;
      const entry = entryOf(withoutCredentials(call));
      // What fails for an administrator may have changed something all the same.
      const isChange = call.error !== Err.ACL_DENY && call.who.rank >= Rank.ADMIN;
      if (isChange || call.error === Err.OK) sink(entry);
      else keep(entry);
    },
    refused(from, reason) {
      const host = from.slice(0, from.lastIndexOf(":"));
      const held = repeats.admit(`${host} ${reason}`, now());
      if (held < 0) return;
      const detail = held === 0 ? reason : `${reason} (and ${held} more like it)`;
      const outcome = errorName(Err.UNAUTHENTICATED);
      keep({ who: "", from, action: "connect", request: "", outcome, detail });
    },
  };
}

/** A request over HTTP that needs the admin token, or was refused, and how it ended. */
export interface HttpAsk {
  readonly path: string;
  /** With its question mark. */
  readonly query: string;
  readonly status: number;
  /** Absent: what he showed is wrong. */
  readonly who: Principal | undefined;
  /** What was wrong with it. @default nothing more is known */
  readonly detail?: string;
}

/** What HTTP tells, as entries. */
export function httpAudit(sink: AuditSink, now = monotonicMs): (ask: HttpAsk) => void {
  const keep = limited(sink, now);
  return ({ path: action, query, status, who, detail = "" }) => {
    const same = { from: "http", action, detail };
    if (who === undefined) {
      const outcome = errorName(Err.UNAUTHENTICATED);
      return keep({ ...same, who: "", request: "", outcome });
    }
    const request = query.slice(0, REQUEST_CHARACTERS_MAX);
    if (who.rank < Rank.ADMIN) {
      return keep({ ...same, who: who.name, request, outcome: errorName(Err.ACL_DENY) });
    }
    const outcome = status === 200 ? errorName(Err.OK) : `HTTP ${status}`;
    sink({ ...same, who: who.name, request, outcome });
  };
}

/** What a server's commands do stands with them, and not in the declaration of the request. */
function isQuestion({ rpc, request, error }: AuditedCall): boolean {
  if (error !== Err.OK || rpc.name !== "remote_command") return false;
  return ASKING_COMMANDS.has((request as RequestOf<typeof RemoteCommand>).command);
}

/**
 * A valid repository definition names only files with credentials. A refused one may contain the credentials themselves, in any
 * argument, and the error may quote them.
 */
function withoutCredentials(call: AuditedCall): AuditedCall {
  if (call.error === Err.OK || call.rpc.name !== "remote_command") return call;
  const { command } = (call.request ?? {}) as Partial<RequestOf<typeof RemoteCommand>>;
  if (command !== "store-repository") return call;
  const detail = "The arguments and the reason are omitted, because they may contain credentials";
  return { ...call, request: { command }, detail };
}

function entryOf({ who, peer, rpc, request, error, detail }: AuditedCall): AuditEntry {
  return {
    who: who.name,
    from: peer,
    action: rpc.name,
    request: request === undefined ? "" : summary(request),
    outcome: errorName(error),
    detail: detail.slice(0, REQUEST_CHARACTERS_MAX),
  };
}

/** A replacer for maps, big integers and bytes in JSON. It shows only the length of bytes. */
export function plainJson(_key: string, value: unknown): unknown {
  if (value instanceof Map) return Object.fromEntries(value);
  if (typeof value === "bigint") return value.toString();
  return value instanceof Uint8Array ? `${value.length} bytes` : value;
}

/** A request in words: no bytes, hence no keys, values or verifiers. */
function summary(request: unknown): string {
  const text = JSON.stringify(request, plainJson);
  return text.length <= REQUEST_CHARACTERS_MAX
    ? text
    : `${text.slice(0, REQUEST_CHARACTERS_MAX)}... (${text.length} characters)`;
}

/**
 * Where the entries of a process go: to the file, or to the log if none is named.
 *
 * @throws {Error} If the file cannot be written.
 */
export function openAudit(path: string, logger: Logger): AuditSink {
  if (path === "") {
    return (entry) => {
      if (entry.outcome === "OK") logger.info("Change", { ...entry });
      else logger.warn("Rejected or failed", { ...entry });
    };
  }
  const file = Deno.openSync(path, { append: true, create: true, mode: 0o600 });
  const encoder = new TextEncoder();
  return (entry) => {
    const line = `${JSON.stringify({ at: new Date().toISOString(), ...entry })}\n`;
    try {
      const bytes = encoder.encode(line);
      for (let at = 0; at < bytes.length;) at += file.writeSync(bytes.subarray(at));
    } catch (error) {
      logger.error("Cannot write the audit file", { path, error, ...entry });
    }
  };
}
