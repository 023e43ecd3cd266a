// Delays the response to a change of users or permissions until the live servers enforce it. They keep serving without a meta
// leader, so a change that only the leader knows would have no effect after its crash. docs/internals/meta.md, "Users".

import { withTimeout } from "../../src/base/async.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import { listNames } from "../../src/base/name_list.ts";
import type { Coordinator } from "../../src/coordination/coordinator.ts";
import type { FailureDetector } from "../../src/meta/state/failure_detector.ts";
import type { MetaRequest } from "../../src/meta/state/io.ts";
import type { IncomingCall } from "../../src/rpc/contract.ts";
import { ACCESS_ENVS } from "../../src/schema/access.ts";
import { RemoteCommand } from "../../src/schema/messages/meta_rpc.ts";
import type { TaskHost } from "./leader_tasks.ts";

const ATTEMPT_MS = 2000;
const FOLLOWER_MS = 5000;
const RETRY_MS = 100;
const WAIT_MS_MAX = 60_000;
/** The share of the caller's timeout that is spent waiting. The rest is for the response. */
const WAIT_SHARE = 0.9;

/** How a request affects access. */
export interface AccessChange {
  /** What the servers must reload. */
  readonly scope: "users" | "tables";
  /** Whether it may take access away. Other changes succeed even if a server does not confirm them. */
  readonly mayRevoke: boolean;
}

/** Call it when a change is stored. Returns a sentence for each other cluster in which the revoked access may remain. */
export type FollowerCheck = (timeoutMs: number) => Promise<string[]>;

/** What the barrier needs of the meta server. */
export interface BarrierHost extends Pick<TaskHost, "core" | "client" | "clock" | "pause"> {
  readonly coordinator: Pick<Coordinator, "candidates">;
  readonly self: string;
  /** Backs up the users, so that a restore does not undo a revocation. */
  readonly backUp: () => Promise<void>;
  /** Records what a request may revoke, before it is applied. */
  readonly followerCheck: (request: MetaRequest) => FollowerCheck | undefined;
}

/** Classifies a request. Returns `undefined` if it does not affect access. */
export function accessChangeOf({ name, body }: MetaRequest): AccessChange | undefined {
  switch (name) {
    case "putUser":
      return { scope: "users", mayRevoke: body.action === "password" };
    case "dropUser":
    case "dropRole":
      return { scope: "users", mayRevoke: true };
    case "grantRole":
      return { scope: "users", mayRevoke: body.revoke };
    case "grant":
      // Success also tells an application that every server accepts its grant.
      return body.table === ""
        ? { scope: "users", mayRevoke: body.revoke }
        : { scope: "tables", mayRevoke: true };
    case "updateTableEnvs": {
      const keys = [...body.set.keys(), ...body.keys];
      const clearsAll = body.action === "clear" && keys.length === 0;
      const isAccess = clearsAll || ACCESS_ENVS
        .some((env) => keys.some((key) => env === key || env.startsWith(`${key}.`)));
      return isAccess ? { scope: "tables", mayRevoke: true } : undefined;
    }
    default:
      return undefined;
  }
}

/** Wraps a call so that its response waits for the servers. */
export function whenEnforced(
  host: BarrierHost,
  { scope, mayRevoke }: AccessChange,
  call: IncomingCall<never>,
  checkFollowers?: FollowerCheck,
): IncomingCall<never> {
  const reply = async (response: never): Promise<void> => {
    const leftMs = (call.deadline - host.clock.now().mono) * WAIT_SHARE;
    const waitMs = Math.min(leftMs, mayRevoke ? WAIT_MS_MAX : ATTEMPT_MS);
    const [silent, followers = []] = await Promise.all([
      syncAccess(host, scope, waitMs),
      checkFollowers?.(Math.max(1, Math.floor(Math.min(leftMs / 2, FOLLOWER_MS)))),
      mayRevoke && host.backUp(),
    ]);
    const problems = [...followers];
    if (silent.length > 0 && mayRevoke) {
      problems.unshift(
        `${listNames(silent)} may not enforce it yet; ` +
          '"remote_command sync-access" responds with OK for each server that does',
      );
    }
    if (problems.length === 0) return call.reply(response);
    call.fail(Err.OUTCOME_UNKNOWN, `The change is stored, but ${problems.join("; and ")}`);
  };
  return {
    deadline: call.deadline,
    peer: call.peer,
    reply: (response) => void reply(response),
    fail: (error, detail) => call.fail(error, detail),
  };
}

/** Makes all servers reload. Returns the replica servers that may be serving and have not confirmed it within `waitMs`. */
export async function syncAccess(
  { core, coordinator, client, clock, pause, self }: Omit<BarrierHost, "backUp" | "followerCheck">,
  scope: AccessChange["scope"],
  waitMs: number = ATTEMPT_MS,
): Promise<string[]> {
  const { reign } = core;
  if (reign === undefined) return ["the replica servers"];
  const deadline = clock.now().mono + waitMs;
  const leftMs = (): number => Math.ceil(deadline - clock.now().mono);
  const ask = (address: string): Promise<number> => {
    const request = { command: "sync-access", args: [scope] };
    return client.call(address, RemoteCommand, request, Math.max(1, Math.min(ATTEMPT_MS, leftMs())))
      .then(() => Err.OK, (error) => error instanceof StoreError ? error.code : Err.INTERNAL);
  };
  const confirm = async (node: string): Promise<boolean> => {
    // A dead server has no lease from meta, and reloads everything before it gets a new one.
    while (reign.detector.isAlive(node)) {
      if (core.reign !== reign || leftMs() <= 0) return false;
      const code = await ask(node);
      if (code === Err.OK) break;
      await pause(Math.min(RETRY_MS, Math.max(0, leftMs())));
    }
    return true;
  };
  // A standby reads the store by itself every second, so one attempt is enough.
  const askStandbys = async (): Promise<void> => {
    // The core's list is polled, so it lacks a standby that has just started.
    const queued = coordinator.candidates?.().catch(() => undefined);
    const metas = (queued && await withTimeout(queued, Math.min(ATTEMPT_MS, leftMs()))) ??
      core.metaServers;
    await Promise.all(metas.filter((one) => one !== self).map(ask));
  };
  const nodes = Array.from(reign.detector.nodes, ({ node }) => node);
  const [confirmed] = await Promise.all([
    Promise.all(nodes.map(confirm)),
    scope === "users" && askStandbys(),
  ]);
  const cutOff = mayServeWithoutLeader(reign.detector);
  return nodes.filter((node, i) => !confirmed[i] || cutOff.has(node));
}

/** The dead servers that may only be cut off, if they are enough to grant each other outage leases. */
function mayServeWithoutLeader(detector: FailureDetector): Set<string> {
  const silent = [...detector.nodes].filter(({ alive, hasExited, joinsOutages }) =>
    !alive && !hasExited && joinsOutages
  );
  const names = new Set(silent.map(({ node }) => node));
  const voters = detector.voters();
  return 2 * voters.filter((node) => names.has(node)).length > voters.length ? names : new Set();
}
