// The slots of a Redis Cluster node, from its reply to CLUSTER NODES.

/** A primary and its replicas. */
export interface Shard {
  /** The primary's address. */
  readonly address: string;
  readonly nodeIds: readonly string[];
  /** The first and last slot of each range, in ascending order. */
  readonly ranges: readonly (readonly [number, number])[];
}

/** The cluster as one node sees it. */
export interface Slots {
  readonly own: Shard;
  /** A slot is being imported or migrated. */
  readonly isResharding: boolean;
  /** The other shards that have slots. */
  readonly others: readonly Shard[];
}

export function slotsIn(clusterNodes: string): Slots {
  const nodes = clusterNodes.trim().split("\n").map((line) => {
    const [id = "", address = "", flags = "", primary, , , , , ...slots] = line.trim().split(" ");
    return { id, address: address.split("@")[0]!, flags: flags.split(","), primary, slots };
  });
  const self = nodes.find(({ flags }) => flags.includes("myself"));
  const owner = nodes.find(({ id }) => id === self?.primary) ?? self;
  const shardOf = (node: typeof owner): Shard => ({
    address: node?.address ?? "",
    nodeIds: nodes.filter((one) => one === node || one.primary === node?.id).map(({ id }) => id),
    ranges: (node?.slots ?? []).filter((range) => /^\d/.test(range)).map((range) => {
      const [first, last = first] = range.split("-").map(Number);
      return [first!, last!] as const;
    }),
  });
  return {
    own: shardOf(owner),
    isResharding: self?.slots.some((range) => range.startsWith("[")) ?? false,
    others: nodes.filter((node) => node !== owner && node.slots.length > 0).map(shardOf),
  };
}

export function reshardingError(source: string): Error {
  return new Error(
    `The slots of ${source} have changed or are changing, so the target may lack keys. Stop the migrations of all ` +
      "primaries, wait until resharding has finished, and run all of them again with --replace",
  );
}
