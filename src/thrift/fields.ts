// Structs of administrative messages by tables: a field is a name, an id and a kind, and a kind reads and writes values.
// Data messages are written by hand, because they are many; these are few. docs/internals/clients.md, "Types".

import { ThriftError, type ThriftReader, type ThriftWriter, Type } from "./binary.ts";

/** Elements of a list, set or map; a message with more is refused before they fill the memory. */
const ELEMENTS_MAX = 100_000;

/** See the file comment. */
export interface Kind<T> {
  /** On the wire, one of `Type`. */
  readonly type: number;
  read(from: ThriftReader): T;
  /** An optional field that is `undefined` is left out instead. */
  write(to: ThriftWriter, value: T): void;
  /** Value of a field that did not come, and of one that an answer has nothing for. */
  absent(): T;
}

/** What a kind reads and writes. */
export type Of<K> = K extends Kind<infer T> ? T : never;

/** Name, id and kind of the fields of a struct. */
// deno-lint-ignore no-explicit-any
export type Shape = Readonly<Record<string, readonly [id: number, kind: Kind<any>]>>;
/** The values of a struct. */
export type Fields<S extends Shape> = { readonly [Name in keyof S]: Of<S[Name][1]> };

function kind<T>(
  type: number,
  absent: () => T,
  read: (from: ThriftReader) => T,
  write: (to: ThriftWriter, value: T) => void,
): Kind<T> {
  return { type, absent, read, write };
}

export const bool: Kind<boolean> = kind(
  Type.BOOL,
  () => false,
  (from) => from.bool(),
  (to, value) => to.u8(value ? 1 : 0),
);

/** An integer of 32 bits, or an enumeration. */
export const i32: Kind<number> = kind(
  Type.I32,
  () => 0,
  (from) => from.i32(),
  (to, value) => to.i32(value),
);

/** An integer of 64 bits that has to be a safe number. */
export const i64: Kind<number> = kind(
  Type.I64,
  () => 0,
  (from) => from.i53(),
  (to, value) => to.i64(value),
);

export const text: Kind<string> = kind(
  Type.STRING,
  () => "",
  (from) => from.text(),
  (to, value) => to.text(value),
);

// ---- declared as structs, and none on the wire ---------------------------------------------------------

/** Name of an error. */
export const errorName: Kind<string> = { ...text, type: Type.STRUCT };

/** rpc_address, packed; 0n = none. */
export const address: Kind<bigint> = kind(
  Type.STRUCT,
  () => 0n,
  (from) => BigInt.asUintN(64, from.i64()),
  (to, value) => to.i64(value),
);

/** Which partition is meant; -1 = all. */
export const gpid: Kind<{ readonly tableId: number; readonly index: number }> = kind(
  Type.STRUCT,
  () => ({ tableId: 0, index: 0 }),
  (from) => {
    const index = from.i32();
    return { tableId: from.i32(), index };
  },
  (to, { tableId, index }) => {
    to.i32(index);
    to.i32(tableId);
  },
);

/** A host name and port, which newer tools send beside addresses. host_ports.ts writes them. */
export const hostPort: Kind<string> = kind(
  Type.STRUCT,
  () => "",
  (from) => {
    const host = from.text();
    const port = from.i16() & 0xffff;
    return from.u8() === 0 ? "" : `${host}:${port}`;
  },
  () => {
    throw new ThriftError("Clients that are older than host_port cannot skip it");
  },
);

// ---- made of others ------------------------------------------------------------------------------------

/** A field that may be left out. */
export function optional<T>(of: Kind<T>): Kind<T | undefined> {
  return { ...of, absent: () => undefined, write: (to, value) => of.write(to, value as T) };
}

function elements<T>(type: number, of: Kind<T>): Kind<readonly T[]> {
  return kind<readonly T[]>(
    type,
    () => [],
    (from) => {
      const count = bounded(from.list(of.type));
      return Array.from({ length: count }, () => of.read(from));
    },
    (to, values) => {
      to.list(of.type, values.length);
      for (const value of values) of.write(to, value);
    },
  );
}

export function list<T>(of: Kind<T>): Kind<readonly T[]> {
  return elements(Type.LIST, of);
}

export function set<T>(of: Kind<T>): Kind<readonly T[]> {
  return elements(Type.SET, of);
}

export function map<K, V>(key: Kind<K>, value: Kind<V>): Kind<ReadonlyMap<K, V>> {
  return kind<ReadonlyMap<K, V>>(
    Type.MAP,
    () => new Map(),
    (from) => {
      const keyType = from.u8();
      // The type of the values and the count stand as in a list.
      const count = bounded(from.list(value.type));
      if (count > 0 && keyType !== key.type) {
        throw new ThriftError(`A map with keys of type ${keyType}, expected ${key.type}`);
      }
      const entries = Array.from({ length: count }, () => [key.read(from), value.read(from)]);
      return new Map(entries as [K, V][]);
    },
    (to, values) => {
      to.u8(key.type);
      to.list(value.type, values.size);
      for (const [name, one] of values) {
        key.write(to, name);
        value.write(to, one);
      }
    },
  );
}

function bounded(count: number): number {
  if (count <= ELEMENTS_MAX) return count;
  throw new ThriftError(`${count} elements, at most ${ELEMENTS_MAX} are allowed`);
}

/** A struct, which may be written without its stop byte. */
export interface StructKind<T> extends Kind<T> {
  writeFields(to: ThriftWriter, value: T): void;
}

/** Fields of a struct may come in any order; unknown ones are skipped. */
export function struct<S extends Shape>(shape: S): StructKind<Fields<S>> {
  const names = Object.keys(shape);
  const byId = new Map(names.map((name) => [shape[name]![0], name]));
  const absent = () =>
    Object.fromEntries(names.map((name) => [name, shape[name]![1].absent()])) as Fields<S>;
  const read = (from: ThriftReader) => {
    const found: Record<string, unknown> = absent();
    for (let id = from.field(); id >= 0; id = from.field()) {
      const name = byId.get(id);
      if (name === undefined) from.skip(from.type);
      else if (from.is(shape[name]![1].type)) found[name] = shape[name]![1].read(from);
    }
    return found as Fields<S>;
  };
  const writeFields = (to: ThriftWriter, value: Fields<S>) => {
    for (const name of names) {
      const [id, of] = shape[name]!;
      if (value[name] === undefined) continue;
      to.field(of.type, id);
      of.write(to, value[name]);
    }
  };
  const write = (to: ThriftWriter, value: Fields<S>) => {
    writeFields(to, value);
    to.stop();
  };
  return { type: Type.STRUCT, absent, read, write, writeFields };
}
