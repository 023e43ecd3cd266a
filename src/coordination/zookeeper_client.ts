// The operations of one ZooKeeper session, with promises. Each of them can fail with a CoordinatorError.
// docs/internals/meta.md, "ZooKeeper".

import { CoordinatorError, failedWith, type StoredNode, type StoreOp } from "./coordinator.ts";
import { ZkConnection, type ZkOptions } from "./zookeeper_connection.ts";
import { errorOf, resultIf } from "./zookeeper_errors.ts";
import * as packets from "./zookeeper_packets.ts";

/** A packet of 1 MiB makes a server drop the connection (jute.maxbuffer). */
const GROUP_BYTES_MAX = 1_000_000;
/** Code of a change that was not tried because another one of its group failed. */
const NOT_TRIED = -2;

/** See the file comment. */
export class ZkClient extends ZkConnection {
  readonly #isPrivate: boolean;
  #readsGroups = true;

  constructor(options: ZkOptions) {
    super(options);
    this.#isPrivate = Boolean(options.security?.credentials);
  }

  /** Whether the ACL of a node has an entry for everybody. */
  isPublic(path: string): Promise<boolean> {
    return this.call(packets.isPublicRequest(path));
  }

  /** Creates a node; an ephemeral one gets a sequence number appended. @returns Its path. */
  create(path: string, value: Uint8Array, isEphemeral: boolean, isShared = false): Promise<string> {
    const isPrivate = this.#isPrivate && !isShared;
    return this.call(packets.createRequest(path, value, { isEphemeral, isPrivate }));
  }

  /** Changes a node, whatever its version. */
  set(path: string, value: Uint8Array): Promise<void> {
    return this.call(packets.setRequest(path, value));
  }

  /** Removes a node, whatever its version. */
  remove(path: string): Promise<void> {
    return this.call(packets.deleteRequest(path));
  }

  /** The node, or `undefined`. */
  get(path: string): Promise<StoredNode | undefined> {
    return this.call(packets.getRequest(path)).catch(resultIf("noNode", undefined));
  }

  /** The nodes that exist, in the order of the paths. */
  async getAll(paths: readonly string[]): Promise<(StoredNode | undefined)[]> {
    if (paths.length > 1 && this.#readsGroups) {
      try {
        return await this.call(packets.multiReadRequest(paths));
      } catch (error) {
        if (!failedWith("refused", error)) throw error;
        // ZooKeeper 3.5 does not know this request.
        this.#readsGroups = false;
      }
    }
    return await Promise.all(paths.map((path) => this.get(path)));
  }

  /** Whether the node exists. `onChange` is called at most once, when it may have been created, changed or deleted. */
  exists(path: string, onChange?: () => void): Promise<boolean> {
    if (onChange !== undefined) this.watch(path, onChange);
    return this.call(packets.existsRequest(path, onChange !== undefined)).catch(
      resultIf("noNode", false),
    );
  }

  /** Names of the children, sorted; empty if there is no such node. */
  children(path: string): Promise<string[]> {
    return this.call(packets.childrenRequest(path)).then(
      (names) => names.sort(),
      resultIf("noNode", []),
    );
  }

  /** Applies all operations or none. @returns The version of each node afterwards, -1 for a removed one. */
  async multi(ops: readonly StoreOp[]): Promise<number[]> {
    const size = ops.reduce((sum, op) => sum + packets.sizeOf(op), 0);
    if (size > GROUP_BYTES_MAX) {
      const text = `Cannot write a group of ${size} bytes: ZooKeeper accepts at most ` +
        `${GROUP_BYTES_MAX}; write less at once`;
      throw new CoordinatorError("refused", text);
    }
    const outcomes = await this.call(packets.multiRequest(ops, this.#isPrivate));
    const opIndex = outcomes.findIndex(({ error }) => error !== 0 && error !== NOT_TRIED);
    if (opIndex >= 0) {
      throw errorOf(outcomes[opIndex]!.error, { path: ops[opIndex]!.path, opIndex });
    }
    return outcomes.map(({ version }) => version);
  }
}
