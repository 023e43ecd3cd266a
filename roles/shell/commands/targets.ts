// Which servers a command asks, and how all of them are asked at once. A server that does not answer is a row of the
// answer, not the end of it: such questions are asked when something is wrong.

import { SHARD_PREFIX } from "../../../src/base/frozen_texts.ts";
import { type NodeInfo, StoreError } from "../../../src/client/mod.ts";
import { deadMetasOf } from "../../../src/schema/messages/meta_rpc.ts";
import { aliveNodes } from "../../cluster/table_compaction.ts";
import type { Context } from "../context.ts";
import { type Args, type Flag, option } from "../declare.ts";

/** Switches {@link namesOf} on. */
export const RESOLVE: Flag = option(
  "-r, --resolve_ip",
  "bool",
  "Show host names instead of IP addresses, where known",
);

/** Flags that choose servers; {@link targetsOf} reads them. */
export const TARGET_FLAGS: readonly Flag[] = [
  option("-t, --type", "text", "Only servers of this type", {
    choices: ["all", "meta-server", "replica-server"],
    default: "all",
  }),
  option("-l, --list", "node", "Only these servers, as comma-separated host:port addresses"),
  RESOLVE,
];

/** A server to ask. */
export interface Target {
  readonly address: string;
  /** With a name instead of its IP address, if that is wished for. */
  readonly shown: string;
  /** "" = given by address, not yet known. */
  readonly role: "meta" | "replica" | "";
  /** What meta knows of a replica server. */
  readonly node: NodeInfo | undefined;
}

/** The servers that the flags choose; dead ones too. */
export async function targetsOf(context: Context, args: Args): Promise<Target[]> {
  const targets = await chosen(context, args);
  const named = await namesOf(context, args, targets.map(({ address }) => address));
  return targets.map((target) => ({ ...target, shown: named(target.address) }));
}

async function chosen({ admin }: Context, args: Args): Promise<Omit<Target, "shown">[]> {
  const type = args.text("type") ?? "all";
  const list = args.text("list")?.split(",").map((address) => address.trim()).filter((a) =>
    a !== ""
  );
  if (list !== undefined) {
    const nodes = new Map(
      (await admin.listNodes().catch(() => [])).map((node) => [node.node, node]),
    );
    return list.map((address) => {
      const node = nodes.get(address);
      return { address, role: node === undefined ? "" : "replica", node };
    });
  }
  const metas = type === "replica-server"
    ? []
    : await admin.clusterInfo().then((info) => [...info.metaServers, ...deadMetasOf(info)]);
  const nodes = type === "meta-server" ? [] : await admin.listNodes();
  return [
    ...metas.map((address) => ({ address, role: "meta" as const, node: undefined })),
    ...nodes.toSorted((a, b) => a.node < b.node ? -1 : 1)
      .map((node) => ({ address: node.node, role: "replica" as const, node })),
  ];
}

/** What one server answered, or why it did not. */
export type Reply<T> =
  | { readonly target: Target; readonly value: T; readonly error: "" }
  | { readonly target: Target; readonly value: undefined; readonly error: string };

/** Asks all of them at once. */
export function askAll<T>(
  targets: readonly Target[],
  ask: (target: Target) => Promise<T>,
): Promise<Reply<T>[]> {
  return Promise.all(targets.map(async (target): Promise<Reply<T>> => {
    try {
      return { target, value: await ask(target), error: "" };
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      return { target, value: undefined, error: error.message };
    }
  }));
}

/** Runs a maintenance command on every live replica server. The replies are sorted by address. */
export async function askReplicaServers(
  { admin }: Context,
  command: string,
  words: readonly string[],
): Promise<Reply<string>[]> {
  const targets = (await aliveNodes(admin))
    .map((address): Target => ({ address, shown: address, role: "replica", node: undefined }));
  return await askAll(targets, ({ address }) => admin.remoteCommand(address, command, words));
}

/** Runs a maintenance command on meta's leader. */
export async function askLeader(
  { admin }: Context,
  command: string,
  words: readonly string[] = [],
): Promise<string> {
  return await admin.remoteCommand((await admin.clusterInfo()).primaryMeta, command, words);
}

/** Lines of a server's output; each of several shards marks its own. */
export function outputLines(output: string): string[] {
  return output.split("\n").map((line) => line.replace(SHARD_PREFIX, ""))
    .filter((line) => line !== "");
}

// Host names instead of IP addresses, for people: -r of the commands that list servers.

/** What to show for "host:port": without -r, or where no name is known, itself. */
export async function namesOf(
  { io }: Pick<Context, "io">,
  args: Args,
  addresses: readonly string[],
): Promise<(address: string) => string> {
  const { hostNameOf } = io;
  if (!args.has(RESOLVE.name) || hostNameOf === undefined) return (address) => address;
  const hosts = [...new Set(addresses.map(hostOf))];
  const names = new Map(
    await Promise.all(hosts.map(async (host) => [host, await hostNameOf(host)] as const)),
  );
  return (address) => {
    const name = names.get(hostOf(address));
    return name === undefined ? address : name + address.slice(address.lastIndexOf(":"));
  };
}

/** Without the port, and without the brackets of IPv6. */
function hostOf(address: string): string {
  return address.slice(0, address.lastIndexOf(":")).replace(/^\[(.*)\]$/, "$1");
}
