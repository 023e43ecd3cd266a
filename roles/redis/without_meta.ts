// Requests of the gateway to meta for which the replica servers can stand in while no meta server leads.

import { withTimeout } from "../../src/base/async.ts";
import { type Cluster, Err, type StoreError } from "../../src/client/mod.ts";
import { hasCode } from "../../src/base/errors.ts";

/** The servers are asked if meta takes longer than this, ms. */
const META_MS = 300;
const OVERRULE_MS = 1000;
const SERVERS_ASKED = 3;

/**
 * The result of `askMeta`, or that of `askServers` if meta is slow and they have one.
 *
 * @throws {StoreError} What `askMeta` throws
 */
export async function metaOrServers<T>(
  askMeta: () => Promise<T>,
  askServers: () => Promise<T | undefined>,
): Promise<T> {
  const fromMeta = askMeta();
  const prompt = await withTimeout(fromMeta, META_MS);
  if (prompt !== undefined) return prompt;
  return await Promise.race([fromMeta, askServers().then((result) => result ?? fromMeta)]);
}

/**
 * Checks the credentials with which a cluster was opened. Replica servers authenticate the same users as meta.
 *
 * @throws {StoreError} UNAUTHENTICATED if they are wrong
 */
export async function checkLogin(cluster: Cluster): Promise<void> {
  const done = new AbortController();
  const admin = cluster.admin.withSignal(done.signal);
  let refusal: StoreError | undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;
  const askServers = async () => {
    const servers = cluster.servers.addresses.slice(0, SERVERS_ASKED);
    try {
      return await Promise.any(servers.map((server) => admin.serverInfo(server)));
    } catch (error) {
      refusal = (error as AggregateError).errors.find((one) => hasCode(one, Err.UNAUTHENTICATED));
      // A server may not have learned of a new user yet, so meta gets more time to overrule it.
      if (refusal !== undefined && !done.signal.aborted) {
        timer = setTimeout(() => done.abort(), OVERRULE_MS);
      }
      return undefined;
    }
  };
  try {
    await metaOrServers<object>(() => admin.clusterInfo(), askServers);
  } catch (error) {
    throw refusal ?? error;
  } finally {
    clearTimeout(timer);
    done.abort();
  }
}
