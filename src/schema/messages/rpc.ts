// How one RPC is declared: once, typed for both ends. The declarations are in client_rpc.ts,
// replica_rpc.ts and meta_rpc.ts; registry.ts lists them all; docs/internals/wire-protocol.md describes the frames.

import {
  type Access,
  DATA_RIGHTS,
  type Judge,
  type Principal,
  Rank,
  rankFor,
  type Touch,
  touchDenial,
} from "../access.ts";
import type { PartitionId, TableId } from "../../base/ids.ts";
import { type Field, type Struct, struct, u32, u53, withDefault } from "../codec/field.ts";
import { Generator } from "../codec/generator.ts";
import type { DirectCodec } from "../codec/pack.ts";

// deno-lint-ignore no-explicit-any
type AnyShape = Readonly<Record<string, Field<any>>>;

/** How a call travels: `call` is answered; `oneway` is not, and may be lost. */
export type RpcKind = "call" | "oneway";

/**
 * The approximate encoded sizes of messages that are passed as objects within a process. Neither side may change the lists and
 * byte strings of such a message after it is sent.
 */
interface InProcess<Q, A> {
  /** `undefined` if the request exceeds a limit of the codec, which then has to report that. */
  requestBytes(request: Q): number | undefined;
  responseBytes(response: A): number;
}

/** The declaration of one RPC. */
export interface Rpc<Q, A> {
  /** Number in the frame header; 1 .. 65535, never reused. */
  readonly code: number;
  /** Name in logs, metrics and documentation. */
  readonly name: string;
  readonly kind: RpcKind;
  /** Who may send it at all: the least of `Rank`. */
  readonly rank: number;
  /** What a user needs on the table whose partition the request names, bits of `Right`; 0 = the request names none. */
  readonly rights: number;
  /** Where that is not one partition in a field of this name. */
  partitions?(request: Q): readonly PartitionId[];
  /** All that a request touches beside its own partition, judged for each request; absent = nothing. */
  touches?(request: Q): readonly Touch[];
  /** What else it touches, and what decides about that, in words for people; absent = nothing. */
  readonly also?: string;
  /** Name of the table that the request changes; see {@link defineTableChange}. */
  changedTable?(request: Q): string | undefined;
  /** Whether it changes the cluster: who asked for it, and how it ended, is kept. */
  readonly audited: boolean;
  /** Whether this request does; absent = it does not depend on what is asked for. */
  changes?(request: Q): boolean;
  /** How many operations a request counts as in metrics. @default 1 */
  operations?(request: Q): number;
  /** Set if its messages need not be encoded within a process. */
  readonly inProcess?: InProcess<Q, A>;
  readonly request: Field<Q>;
  readonly response: Field<A>;
}

/** Any RPC, for tables. */
// deno-lint-ignore no-explicit-any
export type AnyRpc = Rpc<any, any>;

/** The request type of a declared RPC. */
export type RequestOf<R> = R extends Rpc<infer Q, unknown> ? Q : never;

/** The response type of a declared RPC. */
export type ResponseOf<R> = R extends Rpc<unknown, infer A> ? A : never;

/** How a frequent or large message bypasses the msgpack library: by a handwritten codec, or one generated from its fields. */
type Direct<S> = DirectCodec<Struct<S>> | "generated" | "generated writer";

interface Declaration<Q extends AnyShape, A extends AnyShape> {
  code: number;
  name: string;
  access: Access;
  partitions?: (request: Struct<Q>) => readonly PartitionId[];
  touches?: (request: Struct<Q>) => readonly Touch[];
  also?: string;
  audited?: boolean;
  changes?: (request: Struct<Q>) => boolean;
  operations?: (request: Struct<Q>) => number;
  inProcess?: InProcess<Struct<Q>, Struct<A>>;
  request: Q;
  response: A;
  direct?: { request?: Direct<Q>; response?: Direct<A> };
}

/** Declares an RPC that is answered. `audited`: by default if only administrators may send it. */
export function defineRpc<Q extends AnyShape, A extends AnyShape>(
  declaration: Declaration<Q, A>,
): Rpc<Struct<Q>, Struct<A>> {
  const { access, audited = access === "admin", request, response, direct, ...rest } = declaration;
  return {
    ...rest,
    kind: "call",
    rank: rankFor(access),
    rights: access in DATA_RIGHTS ? DATA_RIGHTS[access as keyof typeof DATA_RIGHTS] : 0,
    audited,
    request: messageField(request, direct?.request),
    response: messageField(response, direct?.response),
  };
}

/** Declares a message without an answer. */
export function defineMessage<Q extends AnyShape>(
  { body, direct, ...head }: {
    code: number;
    name: string;
    access: "server";
    body: Q;
    direct?: Direct<Q>;
  },
): Rpc<Struct<Q>, Record<never, never>> {
  const call = defineRpc({ ...head, request: body, response: {} });
  return { ...call, kind: "oneway", request: messageField(body, direct) };
}

/** An appended integer that is sent as 0 when it is `undefined`. */
function zeroIfAbsent(integer: Field<number>): Field<number | undefined> {
  return {
    ...withDefault<number | undefined>(integer, 0),
    write: (value = 0) => value,
    code(generator) {
      const { write, read } = integer.code!(generator);
      return { write: (value) => write(`${value} ?? 0`), read };
    },
    examples: () => [0],
  };
}

/** Which table the sender means by its name; 0 = whichever has it when the request comes. */
export const meantTable: Field<TableId | undefined> = zeroIfAbsent(u32);

/** {@link TableInfo.revision} of that table as the sender has seen it; 0 = any. */
export const seenRevision: Field<number | undefined> = zeroIfAbsent(u53);

/** Means none of the tables that there are: no number is so large. */
export const NO_TABLE: TableId = 0xffffffff;

/**
 * Declares a change of a table that the request names. A copy of the request may come late, when another table has the name, or
 * the table has been changed since: the sender says which one is meant, and as of when, and any other is left alone.
 */
export function defineTableChange<
  Q extends AnyShape & {
    readonly meant: typeof meantTable;
    readonly revision: typeof seenRevision;
  },
  A extends AnyShape,
>(
  { changedTable, ...declaration }: Declaration<Q, A> & {
    /** `undefined` = this request changes no table that is there. */
    changedTable: (request: Struct<Q>) => string | undefined;
  },
): Rpc<
  Omit<Struct<Q>, "meant" | "revision"> & {
    readonly meant?: TableId;
    readonly revision?: number;
  },
  Struct<A>
> {
  return { ...defineRpc(declaration), changedTable } as AnyRpc;
}

/** A struct with a direct codec, if one is given or can be generated. */
export function messageField<S extends AnyShape>(shape: S, direct?: Direct<S>): Field<Struct<S>> {
  const field = struct(shape) as Field<Struct<S>>;
  if (direct === undefined) return field;
  if (typeof direct !== "string") return { ...field, direct };
  try {
    const generator = new Generator();
    const { write, read } = field.code!(generator);
    const code = { write, read: direct === "generated" ? read : "from.fail()" };
    return { ...field, direct: generator.compile(code) };
  } catch (error) {
    // An application may forbid code generation. The library writes the same bytes.
    if (error instanceof EvalError) return field;
    throw error;
  }
}

/** The callers of a request, in words, by the least rank. */
const CALLERS: Readonly<Record<number, string>> = {
  [Rank.ADMIN]: "administrators",
  [Rank.SERVER]: "servers of the cluster",
};

/** The refusal for a caller whose rank is too low for a call. */
export function rankDenial({ name }: AnyRpc, who: Principal, rank: number): string {
  return `User "${who.name}" may not send ${name}: it is for ${CALLERS[rank]}`;
}

/** The partitions whose tables say who may send this; none if it asks for no rows. */
export function partitionsOf(rpc: AnyRpc, request: unknown): readonly PartitionId[] {
  if (rpc.rights === 0) return [];
  return rpc.partitions?.(request) ?? [(request as { readonly partition: PartitionId }).partition];
}

/**
 * Why a caller may not send this request; `undefined` if it may. What a request needs on the table of its partition is
 * looked up where the partition is served.
 */
export function refusalOf(
  rpc: AnyRpc,
  request: unknown,
  who: Principal,
  judge: Judge | undefined,
): string | undefined {
  if (rpc.rank > who.rank) return rankDenial(rpc, who, rpc.rank);
  if (rpc.touches === undefined || who.rank >= Rank.ADMIN) return undefined;
  for (const touch of rpc.touches(request)) {
    const denial = touch === "admin"
      ? rankDenial(rpc, who, Rank.ADMIN)
      : touchDenial(touch, who, judge);
    if (denial !== undefined) return denial;
  }
  return undefined;
}
