// Changes of a table that exists: recall, rename, environment variables, replica count. Each is one
// versioned write of the table's node; what follows for the partitions is the guardian's work.
// Rules: docs/internals/meta.md, "Tables".

import { Err } from "../../base/errors.ts";
import { RIGHT_ENVS } from "../../schema/access.ts";
import { PIPELINES_DEFAULT_ENV, visibleEnvs } from "../../schema/redis_policy.ts";
import { fixedProblem } from "../../schema/table_envs.ts";
import type { TableInfo } from "../../schema/types.ts";
import type { TableState } from "../state/cluster_state.ts";
import type { MetaBody, OwnOrder, Token } from "../state/io.ts";
import { allows } from "../state/levels.ts";
import {
  fail,
  failDenied,
  levelNow,
  levelText,
  type MetaState,
  type Reign,
  reply,
} from "../state/meta_state.ts";
import { checkEnv, nameProblem } from "../state/table_rules.ts";
import { capacityProblem } from "./capacity.ts";
import { giveUpName, whyNameWaits, whyRecallWaits } from "./names.ts";
import { reservedProblem, whyShared } from "./shared.ts";
import { withoutStrangers } from "./rights.ts";
import { USERS_BUSY } from "./user_store.ts";
import { busyReason, replicaCountProblem, writeTable } from "./tables.ts";
import { deletionTime } from "../../base/clock.ts";

/** The table of this name if it can be changed now; otherwise the request is refused. */
export function changeable(
  s: MetaState,
  reign: Reign,
  name: string,
  token: Token,
): TableState | undefined {
  const table = reign.cluster.byName(name);
  if (table === undefined) {
    fail(s, token, Err.APP_NOT_EXIST, `Table "${name}" does not exist`);
    return undefined;
  }
  const refusal = busyReason(table);
  if (refusal === undefined) return table;
  fail(s, token, refusal.error, refusal.detail);
  return undefined;
}

/** Stores the next description of a table; servers that hold it ask for it soon. */
export function changeTable(
  s: MetaState,
  reign: Reign,
  table: TableState,
  next: TableInfo,
  token: Token,
  done: () => void,
): void {
  reign.waiting.add(token);
  writeTable(s, reign, table, next, () => {
    reign.nextCureAt = s.now.mono;
    done();
  }, (reason) => {
    reign.names.delete(next.name);
    failDenied(s, token, reason);
  });
}

/** Undoes a drop; the partitions come back from the servers that had them last (cure rule 3). */
export function onRecallTable(
  s: MetaState,
  reign: Reign,
  request: MetaBody<"recallTable">,
  token: Token,
): void {
  const { tableId, revision = 0 } = request;
  const table = reign.cluster.tables.get(tableId);
  const refuse = (error: number, detail: string) => fail(s, token, error, detail);
  if (table === undefined) return refuse(Err.APP_NOT_EXIST, `Table ${tableId} does not exist`);
  const { status, expiresAt } = table.info;
  if (status === "dropping") {
    return refuse(Err.BUSY_DROPPING, `Table ${tableId} is being dropped`);
  }
  if (status !== "dropped") return refuse(Err.INVALID_ARGUMENT, `Table ${tableId} is not dropped`);
  if (revision !== 0 && revision !== table.info.revision) {
    return refuse(Err.CONFLICT, `Table ${tableId} has been changed since this request was sent`);
  }
  // While the time is in doubt nothing is deleted, but the data may have been deleted before.
  if ((deletionTime(s.now) || s.now.wall) >= expiresAt * 1000) {
    return refuse(Err.APP_NOT_EXIST, `Table ${tableId} expired; its data may be gone`);
  }
  if (table.busy) return refuse(Err.BUSY, `Table ${tableId} is being changed`);
  const name = request.newName === "" ? table.info.name : request.newName;
  const problem = nameProblem(name);
  if (problem !== undefined) return refuse(Err.INVALID_ARGUMENT, problem);
  if (isTaken(reign, name)) {
    return refuse(
      Err.INVALID_ARGUMENT,
      `Table "${name}" already exists; recall under another name`,
    );
  }
  const unfit = capacityProblem(reign, table.info.partitionCount * table.info.maxReplicaCount);
  if (unfit !== undefined) return refuse(Err.INVALID_ARGUMENT, unfit);
  const wait = whyNameWaits(s, reign, name, table) ?? whyRecallWaits(s, reign, name, table);
  if (wait !== undefined) return refuse(Err.BUSY, wait);
  // A user who was dropped meanwhile must not leave rights to the next user of that name.
  if (reign.users.busy) return refuse(Err.BUSY, USERS_BUSY);
  const envs = withoutStrangers(table.info.envs, reign.users, table.info.droppedAt);
  const lasting = { name, envs, droppedAt: 0, expiresAt: 0 };
  const next: TableInfo = { ...table.info, ...lasting, status: "available" };
  reign.names.add(name);
  const before = table.info.name;
  // Now, not when it is stored: a table made meanwhile would have the name. Where another one has given it up since,
  // clients take it for that one.
  if (name !== before && whyNameWaits(s, reign, before, table) === undefined) {
    giveUpName(s, reign, table, before);
  }
  changeTable(s, reign, table, next, token, () => {
    reign.names.delete(name);
    reply<"recallTable">(s, token, {
      table: { ...table.info, envs: visibleEnvs(table.info.envs) },
    });
  });
}

/** Whether a table has the name, or is about to get it. */
function isTaken(reign: Reign, name: string): boolean {
  return reign.cluster.byName(name) !== undefined || reign.names.has(name);
}

/** Gives a table another name. */
export function onRenameTable(
  s: MetaState,
  reign: Reign,
  { oldName, newName }: MetaBody<"renameTable">,
  token: Token,
  own?: OwnOrder,
): void {
  const table = changeable(s, reign, oldName, token);
  if (table === undefined) return;
  const problem = nameProblem(newName);
  if (problem !== undefined) return fail(s, token, Err.INVALID_ARGUMENT, problem);
  if (isTaken(reign, newName)) {
    return fail(s, token, Err.INVALID_ARGUMENT, `Table "${newName}" already exists`);
  }
  const wait = whyNameWaits(s, reign, newName, table);
  if (wait !== undefined) return fail(s, token, Err.BUSY, wait);
  const shared = whyShared(reign, oldName, table.info.envs);
  if (shared !== undefined) return fail(s, token, Err.INVALID_ARGUMENT, shared);
  reign.names.add(newName);
  const envs = new Map(own?.envs ?? table.info.envs);
  changeTable(s, reign, table, { ...table.info, name: newName, envs }, token, () => {
    reign.names.delete(newName);
    giveUpName(s, reign, table, oldName);
    reply<"renameTable">(s, token, {});
  });
}

/** Sets, deletes or clears environment variables. */
export function onUpdateTableEnvs(
  s: MetaState,
  reign: Reign,
  request: MetaBody<"updateTableEnvs">,
  token: Token,
): void {
  const table = changeable(s, reign, request.table, token);
  if (table === undefined) return;
  const envs = visibleEnvs(table.info.envs);
  switch (request.action) {
    case "set":
      for (const [key, value] of request.set) {
        const problem = reservedProblem(key) ?? checkEnv(key, value) ??
          fixedProblem(envs, key, value);
        if (problem !== undefined) return fail(s, token, Err.INVALID_ARGUMENT, problem);
        envs.set(key, value);
      }
      break;
    case "delete":
      for (const key of request.keys) {
        const problem = envs.has(key)
          ? reservedProblem(key) ?? fixedProblem(envs, key, undefined)
          : undefined;
        if (problem !== undefined) return fail(s, token, Err.INVALID_ARGUMENT, problem);
        envs.delete(key);
      }
      break;
    case "clear":
      for (const key of [...envs.keys()]) {
        if ((reservedProblem(key) ?? fixedProblem(envs, key, undefined)) !== undefined) continue;
        // Permissions are removed only by name, because applications would lose their access.
        const isMeant = request.keys.length === 0
          ? !(key in RIGHT_ENVS)
          : request.keys.some((prefix) => key.startsWith(`${prefix}.`));
        if (isMeant) envs.delete(key);
      }
      break;
  }
  const defaults = [...table.info.envs].filter(([key]) => key === PIPELINES_DEFAULT_ENV);
  changeTable(
    s,
    reign,
    table,
    { ...table.info, envs: new Map([...envs, ...defaults]) },
    token,
    () => {
      reply<"updateTableEnvs">(s, token, { envs });
    },
  );
}

/**
 * Changes how many members a partition should have; members are then added or removed one by one.
 */
export function onSetMaxReplicaCount(
  s: MetaState,
  reign: Reign,
  { table: name, maxReplicaCount }: MetaBody<"setMaxReplicaCount">,
  token: Token,
): void {
  const table = changeable(s, reign, name, token);
  if (table === undefined) return;
  if (!allows(levelNow(s, reign), "steady")) {
    return fail(s, token, Err.STATE_FREEZED, levelText(s, reign));
  }
  const added = table.info.partitionCount * (maxReplicaCount - table.info.maxReplicaCount);
  const problem = replicaCountProblem(reign, maxReplicaCount) ?? capacityProblem(reign, added);
  if (problem !== undefined) return fail(s, token, Err.INVALID_ARGUMENT, problem);
  const previous = table.info.maxReplicaCount;
  changeTable(s, reign, table, { ...table.info, maxReplicaCount }, token, () => {
    reply<"setMaxReplicaCount">(s, token, { previous });
  });
}
