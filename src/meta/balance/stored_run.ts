// Stores whether the balancer has a run to finish, so that the next leader resumes it. The plan is not stored, because it
// follows from the configurations. docs/internals/meta.md, "Balancer".

import { bool } from "../../schema/codec/field.ts";
import { fromJson, toJson } from "../../schema/codec/json_record.ts";
import { putChange, type StoredValue } from "../state/io.ts";
import { type MetaState, type Reign, write } from "../state/meta_state.ts";
import { BALANCE_PATH } from "../state/stored.ts";

/** Resumes the run of an earlier leader. @throws {Error} If the stored value is malformed. */
export function inheritRun({ balance }: Reign, stored: StoredValue | undefined): void {
  if (stored === undefined) return;
  const { running } = fromJson(stored.value, "balancer state", ["running"]);
  balance.running = balance.stored.running = bool.read(running, "running");
  balance.stored.version = stored.version;
}

/** Brings the store up to date, and calls `done` as soon as it is. */
export function storeRun(s: MetaState, reign: Reign, done?: () => void): void {
  const { running, stored } = reign.balance;
  if (done !== undefined) stored.waiting.push(done);
  if (stored.busy) return;
  if (stored.running === running) return stored.waiting.splice(0).forEach((waiter) => waiter());
  if (reign.doubt !== undefined) return;
  stored.busy = true;
  write(s, reign, [putChange(BALANCE_PATH, toJson({ running }), stored.version)], ([version]) => {
    Object.assign(stored, { running, version, busy: false });
    storeRun(s, reign);
  });
}
