// Checks a revocation against the other clusters of a table. Permissions are not replicated, so a user who loses one in the master
// may still read the same rows in a follower. docs/operate/cross-region-replication.md, "Authentication".

import { StoreError } from "../../../src/base/errors.ts";
import type { MetaRequest } from "../../../src/meta/state/io.ts";
import type { Reign } from "../../../src/meta/state/meta_state.ts";
import { reportFailure } from "../../../src/observe/background.ts";
import {
  namesOfBits,
  NO_RIGHTS,
  Right,
  roleKey,
  type TableRights,
  tableRights,
} from "../../../src/schema/access.ts";
import { type ClusterRecord, tableDups, takesWrites } from "../../../src/schema/dup_records.ts";
import { ListRoles } from "../../../src/schema/messages/access_rpc.ts";
import { ListTables } from "../../../src/schema/messages/meta_rpc.ts";
import type { Rpc } from "../../../src/schema/messages/rpc.ts";
import type { TableInfo } from "../../../src/schema/types.ts";
import type { FollowerCheck } from "../access_barrier.ts";
import type { Peers } from "./peer_metas.ts";

/** What another cluster reports; `undefined` where it refused or did not respond. */
interface Remote {
  readonly rightsOn: (table: string) => TableRights | undefined;
  readonly isMember: (role: string, user: string) => boolean | undefined;
}

/** Returns the commands that another cluster needs for its copy of a table. */
type Remedy = (remote: Remote, table: string) => string[];

/** Records the permissions that a request may remove. Call it before the request is applied. */
export function followerCheck(reign: Reign, peers: Peers, request: MetaRequest): FollowerCheck {
  const revoked = revocationOf(reign, request);
  return async (timeoutMs) => {
    const { records } = reign.clusters;
    const self = records.find((one) => one.self)?.name ?? "";
    const remedies = revoked();
    const problems = await Promise.all(records.map(async (peer) => {
      const copies = remedies.flatMap(([info, remedy]) =>
        copiesIn(peer, info).map((table) => ({ table, remedy }))
      );
      if (copies.length === 0) return [];
      const remote = await lookAt(peers, peer, self, timeoutMs);
      const commands = new Set(copies.flatMap(({ table, remedy }) => remedy(remote, table)));
      if (commands.size === 0) return [];
      const command = `pegasus shell --meta ${peer.metas.join(",")} -e "${
        [...commands].join("; ")
      }"`;
      return [`cluster "${peer.name}" has its own permissions, and may still allow it: ${command}`];
    }));
    return problems.flat();
  };
}

/** The returned function lists the tables on which access was lost. */
function revocationOf(reign: Reign, { name, body }: MetaRequest): () => [TableInfo, Remedy][] {
  if (name === "grant" || name === "updateTableEnvs") {
    const table = reign.cluster.byName(body.table);
    if (table === undefined) return () => [];
    const before = tableRights(table.info.envs);
    return () => lostRights(before, table.info).map((remedy) => [table.info, remedy]);
  }
  if (name !== "grantRole" && name !== "dropUser") return () => [];
  const user = name === "dropUser" ? body.name : body.user;
  const isMember = (role: string): boolean =>
    reign.users.roles.get(role)?.members.includes(user) === true;
  const before = [...reign.users.roles.keys()].filter(isMember);
  return () => {
    const lost = before.filter((role) => !isMember(role));
    const tables = [...reign.cluster.tables.values()].map(({ info }) => info);
    return tables.filter(({ status }) => status === "available").flatMap((info) =>
      lost.filter((role) => tableRights(info.envs).has(roleKey(role)))
        .map((role): [TableInfo, Remedy] => [info, roleRemedy(role, user)])
    );
  };
}

function lostRights(before: TableRights, { envs }: TableInfo): Remedy[] {
  const after = tableRights(envs);
  return [...before].flatMap(([user, bits]): Remedy[] => {
    // The permission to replicate belongs to one direction.
    const lost = bits & ~(after.get(user) ?? 0) & ~Right.DUPLICATE;
    if (lost === 0) return [];
    return [(remote, table) => {
      const there = remote.rightsOn(table);
      const granted = there === undefined ? lost : there.get(user) ?? 0;
      if ((granted & lost) === 0) return [];
      // Admin includes read and write.
      const names = granted & Right.ADMIN ? ["admin"] : namesOfBits(granted & lost);
      return [`revoke ${user} ${names.join(",")} ${table}`];
    }];
  });
}

function roleRemedy(role: string, user: string): Remedy {
  return (remote, table) => {
    const isGone = remote.rightsOn(table)?.has(roleKey(role)) === false ||
      remote.isMember(role, user) === false;
    return isGone ? [] : [`revoke_role ${role} ${user}`];
  };
}

/** The names under which a cluster receives a table's rows. A follower's own permissions concern no other cluster. */
function copiesIn(peer: ClusterRecord, { envs }: TableInfo): string[] {
  const { role, dups } = tableDups(envs);
  if (role === undefined || !takesWrites(role)) return [];
  return [...dups.values()].filter((dup) => dup.cluster === peer.id && dup.thrift === undefined)
    .map(({ table }) => table);
}

async function lookAt(
  peers: Peers,
  peer: ClusterRecord,
  self: string,
  timeoutMs: number,
): Promise<Remote> {
  const ask = <Q, A>(rpc: Rpc<Q, A>, request: Q): Promise<A | undefined> =>
    peers.call(peer, self, rpc, request, timeoutMs).catch((error) => {
      if (!(error instanceof StoreError)) reportFailure("check_revocation", error);
      return undefined;
    });
  const [tables, roles] = await Promise.all([
    ask(ListTables, { status: "available" }),
    ask(ListRoles, {}),
  ]);
  return {
    rightsOn: (table) => {
      const found = tables?.tables.find(({ name }) => name === table);
      return tables && (found === undefined ? NO_RIGHTS : tableRights(found.envs));
    },
    isMember: (role, user) =>
      roles?.roles.some(({ name, members }) => name === role && members.includes(user)),
  };
}
