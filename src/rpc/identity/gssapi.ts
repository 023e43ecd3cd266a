// The Kerberos of the system: the only file that knows MIT's C library, by the runtime's foreign functions. Bytes in and
// out, for servers (accept a ticket) and clients (fetch and show one). Calls that touch network, disk or key tables run
// on other threads. Invariants: all memory that C sees is C's own, so nothing moves under it, and no pointer object is
// made, so a process may give back the permission once the library is open; whatever is opened is closed.
// docs/operate/security/authentication.md, "Kerberos".

import { randomUUID } from "node:crypto";
import { Semaphore } from "../../base/async.ts";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { messageOf } from "../../base/errors.ts";
import { choiceOf, type GssAccepting, type GssOpened, readChoice } from "./sasl_gssapi.ts";
import type { Ticket } from "./sasl_gssapi.ts";

type Address = number;
type Words = (Address | Uint8Array)[];
type Call = (...words: Words) => number | bigint;
type SlowCall = (...words: Words) => Promise<number>;

/** What the runtime offers; this file is compiled for Node.js too, where it is not used. */
interface Ffi {
  dlopen(path: string, symbols: Readonly<Record<string, unknown>>): { readonly symbols: Symbols };
}

const WORD = "usize";

function quick(count: number, result = "u32", name?: string): Record<string, unknown> {
  const parameters = Array<string>(count).fill(WORD);
  return { parameters, result, ...(name === undefined ? {} : { name }) };
}

function slow(count: number): Record<string, unknown> {
  return { ...quick(count), nonblocking: true };
}

/** The library brings the C library's own functions along. Flags and lengths are 32 bits in a register of 64. */
const SYMBOLS = {
  calloc: quick(2, WORD),
  free: quick(1, "void"),
  toC: { name: "memcpy", parameters: [WORD, "buffer", WORD], result: WORD },
  fromC: { name: "memcpy", parameters: ["buffer", WORD, WORD], result: WORD },
  gss_accept_sec_context: slow(11),
  gss_acquire_cred_from: slow(9),
  gss_delete_sec_context: quick(3),
  gss_display_name: quick(4),
  gss_display_status: quick(6),
  gss_import_name: quick(4),
  gss_init_sec_context: slow(13),
  gss_inquire_context: quick(9),
  gss_release_buffer: quick(2),
  gss_release_cred: quick(2),
  gss_release_name: quick(2),
  gss_unwrap: quick(6),
  gss_wrap: quick(7),
};

type SlowName = "gss_accept_sec_context" | "gss_acquire_cred_from" | "gss_init_sec_context";
type Symbols = { readonly [Name in keyof typeof SYMBOLS]: Name extends SlowName ? SlowCall : Call };

const FILE = "libgssapi_krb5.so.2";
/** A process with a list of libraries it may load has to name the whole path. */
const FOLDERS = [
  "",
  "/usr/lib/x86_64-linux-gnu/",
  "/usr/lib/aarch64-linux-gnu/",
  "/usr/lib64/",
  "/usr/lib/",
];

// RFC 1964 and RFC 2743, as DER: the mechanism, and a name that is a principal.
const KRB5 = Uint8Array.of(0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 1, 2, 2);
const PRINCIPAL_NAME = Uint8Array.of(...KRB5, 1);
const INITIATE = 1;
const ACCEPT = 2;
/** Replays and lost messages are noticed, messages can be protected. Without mutual: that would take one more token. */
const REQUESTED = 4 | 8 | 16 | 32;
const CONTINUE_NEEDED = 1;
const STATUS_GSS = 1;
const STATUS_MECHANISM = 2;

/** Places in the block of memory of a context. */
const At = {
  minor: 0,
  context: 8,
  name: 16,
  other: 24,
  time: 32,
  more: 40,
  input: 48,
  output: 64,
  end: 80,
} as const;

/** The library with what makes its calls bearable. */
class Library {
  readonly symbols: Symbols;
  /** Object identifiers live as long as the process. */
  readonly krb5: Address;
  readonly principalName: Address;
  /** A set that holds `krb5`. */
  readonly mechanisms: Address;

  constructor(symbols: Symbols) {
    this.symbols = symbols;
    this.krb5 = this.#identifier(KRB5);
    this.principalName = this.#identifier(PRINCIPAL_NAME);
    this.mechanisms = this.words(1, this.krb5);
  }

  /** Zeroed memory. */
  block(bytes: number): Address {
    const address = Number(this.symbols.calloc(1, bytes));
    if (address === 0) throw new Error("Out of memory");
    return address;
  }

  /** A copy in C's memory, with a zero behind it. */
  copy(bytes: Uint8Array): Address {
    const address = this.block(bytes.length + 1);
    if (bytes.length > 0) this.symbols.toC(address, bytes, bytes.length);
    return address;
  }

  words(...values: readonly number[]): Address {
    return this.copy(new Uint8Array(BigUint64Array.from(values, BigInt).buffer));
  }

  word(address: Address): number {
    const bytes = new Uint8Array(8);
    this.symbols.fromC(bytes, address, 8);
    return Number(new DataView(bytes.buffer).getBigUint64(0, true));
  }

  free(...addresses: readonly Address[]): void {
    for (const address of addresses) if (address !== 0) this.symbols.free(address);
  }

  /** Describes bytes to the library for the time of a call. */
  async lend<T>(at: Address, bytes: Uint8Array, use: () => Promise<T> | T): Promise<T> {
    const copy = this.lay(at, bytes);
    try {
      return await use();
    } finally {
      this.free(copy);
    }
  }

  /** Copies bytes, and writes length and address to `at`. @returns The copy, which the caller frees. */
  lay(at: Address, bytes: Uint8Array): Address {
    const copy = this.copy(bytes);
    const described = new Uint8Array(BigUint64Array.of(BigInt(bytes.length), BigInt(copy)).buffer);
    this.symbols.toC(at, described, 16);
    return copy;
  }

  /** Takes over bytes that the library has made. */
  take(at: Address, minor: Address): Uint8Array {
    const bytes = new Uint8Array(this.word(at));
    if (bytes.length > 0) this.symbols.fromC(bytes, this.word(at + 8), bytes.length);
    this.symbols.gss_release_buffer(minor, at);
    return bytes;
  }

  /** What went wrong, for people. */
  reason(major: number, minor: number): string {
    const said = this.#told(minor, STATUS_MECHANISM);
    const text = /^(Success|Unknown error)?$/.test(said) ? this.#told(major, STATUS_GSS) : said;
    const isClock = /clock skew/i.test(text);
    return isClock ? `${text}: the clocks of both machines must agree within 5 minutes` : text;
  }

  #told(status: number, kind: number): string {
    const block = this.block(At.end);
    try {
      const { gss_display_status: tell } = this.symbols;
      tell(block, status, kind, this.krb5, block + At.more, block + At.output);
      return fromUtf8(this.take(block + At.output, block));
    } finally {
      this.free(block);
    }
  }

  #identifier(bytes: Uint8Array): Address {
    return this.words(bytes.length, this.copy(bytes));
  }
}

let library: Library | undefined;

/** Loads the library, once per thread. @throws {Error} That says what to install. */
function load(): Library {
  if (library !== undefined) return library;
  const { Deno: ffi } = globalThis as unknown as { Deno?: Ffi };
  const failures: string[] = [];
  for (const folder of FOLDERS) {
    try {
      return library = new Library(ffi!.dlopen(folder + FILE, SYMBOLS).symbols);
    } catch (error) {
      failures.push(messageOf(error));
    }
  }
  throw new Error(
    `Kerberos requires the library ${FILE}, from the package libgssapi-krb5-2 (Debian, Ubuntu) ` +
      `or krb5-libs (Fedora, Red Hat): ${failures.at(-1)}`,
  );
}

/** The memory of one context, and what both ends do with it. */
class Context {
  readonly lib: Library;
  readonly at: Address;

  constructor(lib: Library) {
    this.lib = lib;
    this.at = lib.block(At.end);
  }

  /** @throws {Error} If a call failed. */
  check(major: number | bigint): void {
    const status = Number(major);
    // The upper half holds errors, the lower one notes.
    if (status >>> 16 !== 0) throw new Error(this.lib.reason(status, this.lib.word(this.at)));
  }

  word(at: number): number {
    return this.lib.word(this.at + at);
  }

  output(): Uint8Array {
    // What a failed call said stays readable.
    return this.lib.take(this.at + At.output, this.at + At.more);
  }

  wrap(message: Uint8Array): Uint8Array {
    const { lib, at } = this;
    const copy = lib.lay(at + At.input, message);
    try {
      const context = this.word(At.context);
      this.check(lib.symbols.gss_wrap(at, context, 0, 0, at + At.input, 0, at + At.output));
      return this.output();
    } finally {
      lib.free(copy);
    }
  }

  unwrap(sealed: Uint8Array): Uint8Array {
    const { lib, at } = this;
    const copy = lib.lay(at + At.input, sealed);
    try {
      const context = this.word(At.context);
      this.check(lib.symbols.gss_unwrap(at, context, at + At.input, at + At.output, 0, 0));
      return this.output();
    } finally {
      lib.free(copy);
    }
  }

  /** The text of the name whose handle is there, which is released. */
  takeName(at: number): string {
    const { symbols } = this.lib;
    try {
      this.check(symbols.gss_display_name(this.at, this.word(at), this.at + At.output, 0));
      return fromUtf8(this.output());
    } finally {
      symbols.gss_release_name(this.at, this.at + at);
    }
  }

  close(): void {
    const { symbols } = this.lib;
    if (this.word(At.context) !== 0) {
      symbols.gss_delete_sec_context(this.at, this.at + At.context, 0);
    }
    if (this.word(At.name) !== 0) symbols.gss_release_name(this.at, this.at + At.name);
    this.lib.free(this.at);
  }
}

/** Where keys and tickets are: names as the C library has them. */
type Store = Readonly<Record<string, string>>;

/** Opens credentials. @returns Their handle. @throws {Error} */
async function acquire(
  context: Context,
  usage: number,
  name: Address,
  store: Store,
): Promise<Address> {
  const { lib, at } = context;
  const texts = Object.entries(store).flat().map((text) => lib.copy(utf8(text)));
  const elements = lib.words(...texts);
  const described = lib.words(texts.length / 2, elements);
  try {
    const { gss_acquire_cred_from: call } = lib.symbols;
    const forEver = 0xffffffff;
    const handle = at + At.other;
    context.check(
      await call(at, name, forEver, lib.mechanisms, usage, described, handle, 0, 0),
    );
    return context.word(At.other);
  } finally {
    lib.free(...texts, elements, described);
  }
}

/** Accepts tickets with the keys of a key table, which is read anew for each. */
export class GssAcceptor {
  readonly #lib: Library;
  readonly #credentials: Address;

  private constructor(lib: Library, credentials: Address) {
    this.#lib = lib;
    this.#credentials = credentials;
  }

  /**
   * @param keytab Path of the key table.
   * @throws {Error} If the library is missing or the table cannot be used.
   */
  static async open(keytab: string): Promise<GssAcceptor> {
    const lib = load();
    const context = new Context(lib);
    try {
      const store = { keytab: `FILE:${keytab}` };
      return new GssAcceptor(lib, await acquire(context, ACCEPT, 0, store));
    } finally {
      context.close();
    }
  }

  begin(): GssAccepting {
    const context = new Context(this.#lib);
    return {
      accept: (token) => this.#accept(context, token),
      wrap: (message) => context.wrap(message),
      unwrap: (sealed) => context.unwrap(sealed),
      close: () => context.close(),
    };
  }

  async #accept(
    context: Context,
    token: Uint8Array,
  ): Promise<{ reply: Uint8Array; ticket: Ticket | undefined }> {
    const { lib, at } = context;
    const { gss_accept_sec_context: call } = lib.symbols;
    const [input, output] = [at + At.input, at + At.output];
    const major = await lib.lend(
      input,
      token,
      () => call(at, at + At.context, this.#credentials, input, 0, 0, 0, output, 0, 0, 0),
    );
    const reply = context.output();
    context.check(major);
    const isOpen = (major & CONTINUE_NEEDED) === 0;
    return { reply, ticket: isOpen ? this.#ticket(context) : undefined };
  }

  #ticket(context: Context): Ticket {
    const { at, lib } = context;
    const { gss_inquire_context: call } = lib.symbols;
    const handle = context.word(At.context);
    context.check(call(at, handle, at + At.name, at + At.other, at + At.time, 0, 0, 0, 0));
    const seconds = context.word(At.time) % 2 ** 32;
    const service = context.takeName(At.other);
    return { principal: context.takeName(At.name), service, until: Date.now() + seconds * 1000 };
  }
}

/** Whose tickets a client shows. */
export interface TicketSource {
  /** Principal of the servers, "pegasus/HOST" or "pegasus/HOST@REALM". */
  readonly service: string;
  /** Path of a key table from which tickets are fetched and renewed; absent = the user's tickets (kinit). */
  readonly keytab?: string;
  /** Whose, if there are several. */
  readonly principal?: string;
}

/**
 * One lock per ticket cache. The library empties a cache when it stores a ticket that it obtained
 * with a keytab, so a concurrent login would fail with "Matching credential not found".
 */
const cacheLocks = new Map<string, Semaphore>();
/** Threads do not share the locks, so each thread names its own caches. */
const THREAD_TAG = randomUUID();

function cacheName({ keytab, principal = "" }: TicketSource): string {
  return `MEMORY:pegasus ${THREAD_TAG} ${principal} ${keytab}`;
}

/** Opens a security context with a server, fetching tickets as needed. @throws {Error} */
export function openContext(source: TicketSource): Promise<GssOpened> {
  const cache = source.keytab === undefined ? "default" : cacheName(source);
  const lock = cacheLocks.get(cache) ?? new Semaphore(1);
  cacheLocks.set(cache, lock);
  return lock.run(() => initiate(source));
}

async function initiate(source: TicketSource): Promise<GssOpened> {
  const lib = load();
  const context = new Context(lib);
  const { at } = context;
  let credentials = 0;
  try {
    credentials = await credentialsOf(context, source);
    nameTo(context, At.name, source.service);
    const { gss_init_sec_context: call } = lib.symbols;
    const [handle, output] = [at + At.context, at + At.output];
    const name = context.word(At.name);
    const major = await call(
      ...[at, credentials, handle, name, lib.krb5, REQUESTED, 0, 0, 0, 0, output, 0, 0],
    );
    const token = context.output();
    context.check(major);
    return {
      token,
      seal: (id) => Promise.resolve(context.wrap(choiceOf(id))),
      unseal: (sealed) => Promise.resolve(readChoice(context.unwrap(sealed))),
      close: () => context.close(),
    };
  } catch (error) {
    context.close();
    throw error;
  } finally {
    if (credentials !== 0) {
      const handle = lib.words(credentials, 0);
      lib.symbols.gss_release_cred(handle + 8, handle);
      lib.free(handle);
    }
  }
}

/** @returns 0 = those of the user who runs the process. */
async function credentialsOf(context: Context, source: TicketSource): Promise<Address> {
  const { keytab, principal } = source;
  if (keytab === undefined && principal === undefined) return 0;
  if (principal !== undefined) nameTo(context, At.name, principal);
  // Tickets of a key table belong to this process alone, and end with the process.
  const store: Store = keytab === undefined ? {} : {
    client_keytab: `FILE:${keytab}`,
    ccache: cacheName(source),
  };
  try {
    return await acquire(context, INITIATE, context.word(At.name), store);
  } finally {
    if (principal !== undefined) {
      context.lib.symbols.gss_release_name(context.at, context.at + At.name);
    }
  }
}

/** Makes a name of a principal, whose handle is then there. @throws {Error} */
function nameTo(context: Context, at: number, principal: string): void {
  const { lib } = context;
  const copy = lib.lay(context.at + At.input, utf8(principal));
  try {
    const { gss_import_name: call } = lib.symbols;
    const input = context.at + At.input;
    context.check(call(context.at, input, lib.principalName, context.at + at));
  } finally {
    lib.free(copy);
  }
}
