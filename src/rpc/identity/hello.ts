// The handshake: what both ends say about themselves in their first frame, and whether they fit.
// Invariant: no request is dispatched and none is sent before both ends found that they fit.
// docs/internals/wire-protocol.md, "Frames".

import { decode, encode } from "../../schema/codec/codec.ts";
import {
  bytes,
  type Of,
  optional,
  str,
  struct,
  u16,
  u32,
  withDefault,
} from "../../schema/codec/field.ts";
import { tooOld } from "../../schema/cluster_version.ts";
import type { ClusterIdentity } from "../contract.ts";
import type { RpcIdentity } from "../options.ts";

/**
 * Protocol version this program speaks. Raised when a message changes in a way old peers misread.
 */
export const PROTOCOL_VERSION = 2;
/** Oldest protocol version this program still speaks. */
const PROTOCOL_VERSION_MIN = 1;
/** Largest body of a HELLO, bytes: strangers get no more. */
export const HELLO_BYTES_MAX = 4096;

/** Peers of protocol 1 use traces, deadlines, batches and frames above 16 MiB only if these bits are set. */
const FEATURES = 0b1111;

const NOTHING = new Uint8Array(0);

const hello = struct({
  version: u16,
  versionMin: u16,
  cluster: str,
  node: str,
  role: str,
  /** Of a dialer who can prove it; "" = without a name, or the one of the certificate. */
  user: withDefault(str, ""),
  nonce: withDefault(bytes, NOTHING),
  /** Of an acceptor who was asked to prove that it knows the user. */
  signature: withDefault(bytes, NOTHING),
  /** How a dialer proves who he is; "" = as `user`, by a password. */
  mechanism: withDefault(str, ""),
  features: withDefault(u32, 0),
  /** See {@link RpcIdentity.store}. Every supported build sends it. */
  store: optional(str),
});

/** The body of a HELLO frame. */
export type Hello = Of<typeof hello>;

/** What a HELLO says about authentication. */
export type HelloProof = Partial<Pick<Hello, "user" | "nonce" | "signature" | "mechanism">>;

/** Encodes our own HELLO. */
export function encodeHello(identity: RpcIdentity, said: HelloProof = {}): Uint8Array {
  const { cluster, node, role } = identity;
  return encode(hello, {
    version: PROTOCOL_VERSION,
    versionMin: PROTOCOL_VERSION_MIN,
    cluster,
    node,
    role,
    user: said.user ?? "",
    nonce: said.nonce ?? NOTHING,
    signature: said.signature ?? NOTHING,
    mechanism: said.mechanism ?? "",
    features: FEATURES,
    store: identity.store?.() ?? "",
  });
}

/** Decodes a peer's HELLO. @throws {Error} If the bytes are not one. */
export function decodeHello(body: Uint8Array): Hello {
  return decode(hello, body, "hello");
}

/** Why the peer does not fit, in words for its log; `undefined` if it does. */
export function misfit(own: RpcIdentity, peer: Hello): string | undefined {
  if (peer.version < PROTOCOL_VERSION_MIN || peer.versionMin > PROTOCOL_VERSION) {
    return `Protocol versions do not overlap: ours ${PROTOCOL_VERSION_MIN}..${PROTOCOL_VERSION}, ` +
      `theirs ${peer.versionMin}..${peer.version}`;
  }
  // Builds that are too old announce protocol 1 too.
  if (peer.store === undefined) return tooOld(`The ${peer.role || "peer"}`);
  if (own.cluster !== "" && peer.cluster !== "" && own.cluster !== peer.cluster) {
    return `Clusters differ: ours is "${own.cluster}", theirs is "${peer.cluster}"`;
  }
  return undefined;
}

/** How a server's cluster differs from the expected one; `undefined` if it is the same, or if that is unknown. */
export function otherCluster(
  expected: ClusterIdentity,
  found: ClusterIdentity,
): string | undefined {
  if (expected.store && found.store) {
    if (expected.store === found.store) return undefined;
    return `"${found.cluster}" with metadata store ${found.store}, expected ${expected.store}`;
  }
  if (!expected.cluster || !found.cluster || expected.cluster === found.cluster) return undefined;
  return `"${found.cluster}", expected "${expected.cluster}"`;
}
