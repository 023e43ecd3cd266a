// Connects a Spark task to a live table.

import { type Cluster, openCluster, type Table } from "../../../src/client/mod.ts";
import type { RedisLayout } from "../../../src/schema/redis_layout.ts";
import { readClientSecurity } from "../../process/client_security.ts";
import { layoutOf } from "../../shell/redis/key_reader.ts";
import type { Options } from "./options.ts";

/** An open table whose routes are loaded. */
interface Connection extends AsyncDisposable {
  readonly cluster: Cluster;
  readonly table: Table;
  readonly tableId: number;
  /** Resolves to `undefined` unless it is a Redis table. */
  redisLayout(): Promise<RedisLayout | undefined>;
}

/**
 * @param plannedId The ID that the table had when the job was planned.
 * @throws {Error} If the login fails, or the table does not exist or has been replaced
 */
export async function connect(
  options: Options<"scan"> | Options<"write">,
  plannedId?: number,
): Promise<Connection> {
  const cluster = await openCluster({
    meta: options.meta,
    timeoutMs: options.timeout,
    role: "spark",
    ...options.cluster === "" ? {} : { cluster: options.cluster },
    ...await readClientSecurity(options),
  });
  try {
    const table = cluster.table(options.table, { compression: options.compression });
    const { tableId } = await table.loadRoutes();
    if (tableId !== (plannedId ?? tableId)) {
      throw new Error(
        `Table "${table.name}" has been replaced since the job was planned: call load() or save() again`,
      );
    }
    const redisLayout = (): Promise<RedisLayout | undefined> => layoutOf(cluster, table.name);
    return { cluster, table, tableId, redisLayout, [Symbol.asyncDispose]: () => cluster.close() };
  } catch (error) {
    await cluster.close();
    throw error;
  }
}
