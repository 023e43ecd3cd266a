// What fronts for Redis clients do, by the settings of their process: apart from them, because a server that has none does not
// load their code. docs/develop/redis.md.

import type { Settings } from "../../src/config/settings.ts";
import type { Host } from "../../src/redis/gateway/host.ts";
import type { SecurityOptions } from "../../src/rpc/identity/security.ts";

/** Plain data: a shard may be in another thread. */
export interface FrontSettings {
  /** Tables by database number. */
  readonly tables: readonly string[];
  readonly timeoutMs: number;
  readonly multi: Host["multi"];
  /** The user that a password alone means. */
  readonly defaultUser: string;
  /** Whether clients must say who they are. */
  readonly isRequired: boolean;
  readonly isTestMode: boolean;
  readonly rowsMax: number;
  /** Where unread replies wait; "" selects the system's temporary directory. */
  readonly spoolDir: string;
  readonly spoolBytesMax: number;
}

/** What a front does, by the settings of its process. */
export function frontSettings(
  { redisClients }: Settings,
  { auth }: SecurityOptions,
): FrontSettings {
  return {
    tables: redisClients.redisTables,
    timeoutMs: redisClients.redisTimeoutMs,
    multi: redisClients.redisMulti,
    defaultUser: redisClients.redisDefaultUser,
    isRequired: auth === "required",
    isTestMode: redisClients.redisTestMode,
    rowsMax: redisClients.redisPagingThreshold,
    spoolDir: redisClients.redisSpoolDir,
    spoolBytesMax: redisClients.redisSpoolBytesMax,
  };
}
