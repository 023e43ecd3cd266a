// The public door of the client library, for Deno and Node. Everything an application may use is exported
// here; the rest of src/client may change without notice. Documentation: docs/develop/client-typescript.md.

import { realTime } from "../base/real_time.ts";
import { fromUtf8 } from "../base/bytes.ts";
import { systemClock } from "../base/clock.ts";
import { Err, StoreError } from "../base/errors.ts";
import { TcpRpcClient } from "../rpc/rpc_client.ts";
import { clientDialSecurity } from "../rpc/identity/security.ts";
import { tlsProblem } from "../rpc/identity/certificates.ts";
import { Cluster, CLUSTER_OPTIONS, type ClusterOptions } from "./cluster.ts";
import { invalidArgument, typeName } from "./failures.ts";
import { ticketProver } from "./kerberos.ts";
import { checkOptions, type NamesOf, needOptions } from "./option_names.ts";

export {
  type CloseOptions,
  Cluster,
  type ClusterOptions,
  type TableOptions,
  type TypedTableOptions,
} from "./cluster.ts";
export { Table } from "./table.ts";
export { TypedTable } from "./typed/typed_table.ts";
export type { Codec, CodecName } from "./typed/codecs.ts";
export {
  decodeOrderedKey,
  encodeOrderedKey,
  type KeyPart,
  type OrderedKey,
} from "./typed/ordered_keys.ts";
export { DecodeError } from "./typed/decode_error.ts";
export type { KeyFormat } from "./typed/row_codec.ts";
export type {
  Entry,
  KeyBound,
  KeyInput,
  TypedBatchRow,
  TypedChange,
  TypedChangeFeed,
  TypedChangesOptions,
  TypedCheck,
  TypedFilter,
  TypedFullScanOptions,
  TypedKey,
  TypedListAllOptions,
  TypedMultiGetRange,
  TypedMutate,
  TypedOutcome,
  TypedRange,
  TypedRow,
  TypedScan,
  TypedScanOptions,
} from "./typed/types.ts";
export type { AddDupOptions } from "./regions.ts";
export type { RestoreOptions } from "./restores.ts";
export type { RestoreInfo } from "../schema/messages/restore_rpc.ts";
export type { BatchRow } from "./batch_set.ts";
export type { OperationTrace, TraceOptions } from "./calls/tracing.ts";
export { Scan } from "./scanner.ts";
export type { TransactionChange, TransactionRows, TransactionWrite } from "./transactions/steps.ts";
export type {
  Transaction,
  TransactionOptions,
  TransactionRange,
  TransactionSetOptions,
  TransactionTable,
  TypedTransactionRange,
  TypedTransactionTable,
} from "./transactions/transaction.ts";
export type {
  Change,
  ChangeFeed,
  ChangesOptions,
  FeedProgress,
  RowRemoved,
  RowWritten,
} from "./feed/changes.ts";
export type { ListOptions, ListPage, Page } from "./list.ts";
export type { ListAllOptions } from "./list_all.ts";
export type { FullScanOptions, ScanOptions } from "./scan_plan.ts";
export type {
  Admin,
  ClusterDescription,
  CreateTableOptions,
  LoadStatus,
  SplitState,
  TableHealth,
} from "./admin.ts";
export type {
  CallOptions,
  Check,
  CheckOutcome,
  ClientLog,
  Data,
  ExchangeOptions,
  KeyFilter,
  MultiGetRange,
  MultiGetResult,
  Mutate,
  ReadOptions,
  RowReadOptions,
  SetOptions,
  SortKeyRange,
  SortKeyRow,
  Staleness,
  TableRow,
  WriteOptions,
} from "./options.ts";
export { Err, type ErrorName, errorName, StoreError } from "../base/errors.ts";
export type { CheckType } from "../schema/messages/client_rpc.ts";
export type { RightName } from "../schema/access.ts";
export type { RoleRecord } from "../schema/access.ts";
export type { UserInfo } from "../schema/messages/access_rpc.ts";
export type { BackupInfo, BackupPolicy } from "../schema/messages/backup_admin_rpc.ts";
export type { CompareDupOptions, DupComparison, DupDifference } from "./dup_comparison.ts";
export type { DupStatusOfTable, UserThere } from "../schema/messages/regions_rpc.ts";
export type { ClusterRecord } from "../schema/dup_records.ts";
export type { FunctionLevel, NodeInfo } from "../schema/messages/meta_rpc.ts";
export type { PartitionConfig, TableInfo, TableStatus } from "../schema/types.ts";

/**
 * Authentication and encryption. Certificates are given as PEM text or its bytes, because the library reads no
 * files.
 */
export interface ClientSecurityOptions {
  /** Logs in with a password, which never leaves the process. @default anonymous */
  readonly auth?: { readonly user: string; readonly password: string };
  /** Logs in with a Kerberos ticket instead of a password. */
  readonly kerberos?: {
    /** Principal of the servers, "pegasus/HOST" or "pegasus/HOST@REALM". */
    readonly service: string;
    /** Path of a key table, from which tickets are fetched and renewed. @default the tickets of the process' user */
    readonly keytab?: string;
    /** Whose tickets, if there are those of several. */
    readonly principal?: string;
  };
  /** Encrypts connections. `{}` trusts the system's CAs. @default no encryption */
  readonly tls?: {
    /** PEM text: the authority of the servers. */
    readonly ca?: string | undefined;
    /** PEM texts: a certificate that says who we are, and its key. */
    readonly cert?: string | undefined;
    readonly key?: string | undefined;
  };
}

/** Options of {@link openCluster}. */
export interface OpenOptions extends ClusterOptions, ClientSecurityOptions {
  /** Refuses servers whose cluster has another name. @default any name */
  readonly cluster?: string;
  /** The name of this program in the servers' logs. @default "client" */
  readonly role?: string;
}

const OPEN_OPTIONS: NamesOf<OpenOptions> = {
  ...CLUSTER_OPTIONS,
  cluster: true,
  role: true,
  auth: true,
  kerberos: true,
  tls: true,
};
const AUTH: NamesOf<OpenOptions["auth"] & object> = { user: true, password: true };
const KERBEROS: NamesOf<OpenOptions["kerberos"] & object> = {
  service: true,
  keytab: true,
  principal: true,
};
const TLS: NamesOf<OpenOptions["tls"] & object> = { ca: true, cert: true, key: true };

/**
 * Opens a cluster. Nothing is sent before the first call.
 *
 * @example
 * ```ts
 * import { openCluster } from "./src/client/mod.ts";
 *
 * async function example(): Promise<void> {
 *   await using cluster = openCluster({ meta: ["127.0.0.1:34601"] });
 *   const users = cluster.table("users", { codec: "text" });
 *   await users.set("user:1", "name", "Ada", { ttl: 3600 });
 *   console.log(await users.get("user:1", "name"));
 *   for await (const row of users.scan("user:1")) console.log(row.sortKey, row.value);
 * }
 * ```
 *
 * @throws {StoreError} INVALID_ARGUMENT if an option is invalid.
 */
export function openCluster(options: OpenOptions): Cluster {
  needOptions("openCluster", options, OPEN_OPTIONS);
  const { cluster = "", role = "client", auth, kerberos } = options;
  checkOptions('The option "auth"', auth, AUTH);
  checkOptions('The option "kerberos"', kerberos, KERBEROS);
  // Without a user the client is anonymous, as when both come from unset environment variables.
  if (auth?.user !== undefined) {
    needString("auth.user", auth.user);
    needString("auth.password", auth.password);
  }
  if (kerberos !== undefined) needString("kerberos.service", kerberos.service);
  if (auth !== undefined && kerberos !== undefined) {
    const problem = 'The options "auth" and "kerberos" are mutually exclusive';
    throw new StoreError(Err.INVALID_ARGUMENT, problem, { argument: "kerberos" });
  }
  checkOptions('The option "tls"', options.tls, TLS);
  const tls = options.tls &&
    {
      cert: pemOf("tls.cert", options.tls.cert),
      key: pemOf("tls.key", options.tls.key),
      ca: pemOf("tls.ca", options.tls.ca),
    };
  if (tls !== undefined) {
    const problem = tlsProblem(tls, realTime.wall());
    if (problem !== undefined) {
      throw new StoreError(Err.INVALID_ARGUMENT, `The certificates cannot be used: ${problem}`, {
        argument: "tls",
      });
    }
  }
  const dial = clientDialSecurity(kerberos === undefined ? auth : ticketProver(kerberos), tls);
  const rpc = new TcpRpcClient({ identity: { cluster, node: "", role }, dial });
  return new Cluster(rpc, options, systemClock);
}

function needString(argument: string, value: unknown): asserts value is string {
  if (typeof value !== "string") {
    throw invalidArgument(argument, `must be a string, got ${typeName(value)}`);
  }
}

function pemOf(argument: string, pem: string | Uint8Array | null | undefined): string {
  if (!pem) return "";
  if (ArrayBuffer.isView(pem)) return fromUtf8(pem);
  needString(argument, pem);
  return pem;
}
