// Types of the part of node-zookeeper-client that is used; the package ships none. Beside its public
// functions they name what zookeeper_client.ts replaces or repairs inside: the connection manager's dialing
// and parsing, and its queues.

import type { Buffer } from "node:buffer";
import type { Socket } from "node:net";
import type { PacketRequest } from "./zookeeper_packets.ts";

/** An error of the library; `code` is ZooKeeper's. */
export interface Exception extends Error {
  readonly code: number;
}

/** What the store knows about a node. */
export interface Stat {
  readonly version: number;
}

/** A request on its way; those of zookeeper_packets.ts are queued with the library's own. */
export interface Pending {
  readonly request: PacketRequest<unknown> | { readonly header: { readonly xid: number } };
  readonly callback: (error: Error | null, answer?: unknown) => void;
}

/** One server of the ensemble. */
export interface Server {
  readonly host: string;
  readonly port: number;
}

/** The connection behind a client. */
export interface ConnectionManager {
  readonly state: number;
  socket?: Socket;
  /** Newest change of the store that this session has heard of. */
  readonly zxid: Buffer;
  /** In the order of their answers. */
  readonly pendingQueue: Pending[];
  queue<T>(request: PacketRequest<T>, callback: (error?: Error | null, answer?: T) => void): void;
  connect(): void;
  findNextServer(): void;
  onSocketData(chunk: Buffer): void;
  onSocketConnected(): void;
  onSocketDrain(): void;
  onSocketClosed(): void;
}

type Done<T extends unknown[] = []> = (error?: Exception | null, ...results: T) => void;

/** One entry of an access control list. */
export interface Acl {
  readonly id: { readonly scheme: string };
}

/** One session. */
export interface Client {
  readonly connectionManager: ConnectionManager;
  connect(): void;
  close(): void;
  getSessionTimeout(): number;
  on(
    event: "connected" | "disconnected" | "expired" | "authenticationFailed",
    listener: () => void,
  ): this;
  addAuthInfo(scheme: string, auth: Buffer): void;
  getACL(path: string, callback: Done<[Acl[]]>): void;
  create(path: string, data: Buffer, acl: Acl[], mode: number, callback: Done<[string]>): void;
  setData(path: string, data: Buffer, version: number, callback: Done<[Stat]>): void;
  remove(path: string, version: number, callback: Done): void;
  exists(path: string, watcher: (() => void) | undefined, callback: Done<[Stat | null]>): void;
  getChildren(path: string, callback: Done<[string[]]>): void;
}

declare const library: {
  createClient(
    servers: string,
    options: { sessionTimeout: number; retries: number },
  ): Client;
  readonly ACL: { readonly OPEN_ACL_UNSAFE: Acl[]; readonly CREATOR_ALL_ACL: Acl[] };
  readonly CreateMode: { readonly PERSISTENT: number; readonly EPHEMERAL_SEQUENTIAL: number };
  /** Makes the error of a code. @throws {Error} If the library does not know the code. */
  readonly Exception: { create(code: number): Exception };
};
export default library;
