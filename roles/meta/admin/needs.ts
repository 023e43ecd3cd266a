// The rights that an operation has used, which are asked for again when its answer is told later: the user may have lost them.
// docs/reference/admin-api.md, "Background tasks".

import { tableOf } from "../../../src/base/ids.ts";
import type { MetaCore } from "../../../src/meta/meta.ts";
import {
  denial,
  mayUse,
  type Principal,
  Rank,
  RIGHT_BY_NAME,
  tableRights,
  type Touch,
  touchDenial,
} from "../../../src/schema/access.ts";
import { type AnyRpc, partitionsOf } from "../../../src/schema/messages/rpc.ts";

type Reigning = Pick<MetaCore, "reign">;

/** Rights on a table, which keeps its number when it is renamed or dropped. */
interface TableNeed {
  readonly tableId: number;
  readonly rights: number;
}

/** See the file comment. */
export class Needs {
  readonly #tables = new Map<string, TableNeed>();
  readonly #touches = new Map<string, Touch>();

  /** A request was allowed. */
  add(core: Reigning, rpc: AnyRpc, request: unknown): void {
    if (rpc.rank >= Rank.ADMIN) this.#touches.set("admin", "admin");
    for (const partition of partitionsOf(rpc, request)) {
      this.#addTable(tableOf(partition), rpc.rights);
    }
    for (const touch of rpc.touches?.(request) ?? []) {
      if (typeof touch === "string" || !("table" in touch)) {
        this.#touches.set(JSON.stringify(touch), touch);
      } else if (touch.right !== "any") {
        const table = core.reign?.cluster.byName(touch.table);
        if (table !== undefined) this.#addTable(table.info.tableId, RIGHT_BY_NAME[touch.right]);
      }
    }
  }

  #addTable(tableId: number, rights: number): void {
    const key = `${tableId} ${rights}`;
    if (!this.#tables.has(key)) this.#tables.set(key, { tableId, rights });
  }

  /** Why the user may not do all of this any more; `undefined` if they may. */
  denial(core: Reigning, who: Principal): string | undefined {
    if (who.rank >= Rank.ADMIN) return undefined;
    for (const { tableId, rights } of this.#tables.values()) {
      const info = core.reign?.cluster.tables.get(tableId)?.info;
      if (info === undefined || mayUse(tableRights(info.envs), who, rights)) continue;
      return denial(who, rights, info.name);
    }
    for (const touch of this.#touches.values()) {
      // Who shows another password is another guest.
      const isOwn = typeof touch !== "string" && "passwordOf" in touch;
      const reason = isOwn ? undefined : touchDenial(touch, who);
      if (reason !== undefined) return reason;
    }
    return undefined;
  }
}
