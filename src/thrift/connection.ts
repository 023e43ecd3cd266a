// One connection of a client of Apache Pegasus. Its requests become ours and go through the dispatch of all protocols;
// answers go back in its own frames. Invariants: an answer has the name and sequence id of its request; a write whose
// outcome is open is not answered, because clients repeat what was answered; nothing is said that was not asked for:
// the protocol has no greeting, no ping and no farewell.

import { ListNodes, ListTables } from "../schema/messages/meta_rpc.ts";
import { Err } from "../base/errors.ts";
import { fromUtf8 } from "../base/bytes.ts";
import { OutBuffer } from "../base/out_buffer.ts";
import type { Front } from "../rpc/serving/door.ts";
import type { Principal } from "../schema/access.ts";
import type { AnyRpc } from "../schema/messages/rpc.ts";
import { FrameStream, type StreamOwner } from "../rpc/frame_stream.ts";
import type { RpcContext } from "../rpc/options.ts";
import { type Asker, Dispatch } from "../rpc/serving/dispatch.ts";
import {
  type ConnectionServer,
  LEAVE_MS,
  type ServedConnection,
} from "../rpc/serving/server_connection.ts";
import type { Wire } from "../rpc/tcp_transport.ts";
import { ThriftError, ThriftWriter, Type } from "./binary.ts";
import { CopyRefusals, frameError, isRepeatedAtOnce } from "./errors.ts";
import { NEGOTIATION, STRANGER, ThriftLogin } from "./login.ts";
import { type Answerer, type Asked, type Message, Refused, type Step } from "./message.ts";
import { RdsnFraming } from "./rdsn_frames.ts";
import { findMessage, type ServedMessage } from "./served_messages.ts";
import type { Framing, Mark } from "./framing.ts";
import { answerHead, ThftFraming } from "./thft_frames.ts";

/** For how long a request counts whose client does not tell how long it waits, ms. */
const PATIENCE_MS = 30_000;
/**
 * So long a refusal waits that clients answer with the same request at once: a Java client asked 150 to 230 times in the
 * second that it gave a get.
 */
const REFUSAL_MS = 10;

/** What is wrong with clients is told once, not for every request of every one of them. */
const told = new Set<string>();
const STRANGE = "auth=required needs a Kerberos login, and this client did not log in";
const WRONG_PARTITION =
  "The Python and Node.js clients need a partition count that is a power of two, and any client has stale routes " +
  "right after a split";

/** A request until it is answered. */
interface Ticket extends Asked {
  readonly served: ServedMessage;
  readonly mark: Mark;
  readonly deadline: number;
}

/** See the file comment. */
class ThriftConnection implements ServedConnection, StreamOwner, Asker<Ticket> {
  isOpen = true;
  readonly needsRefusals = true;
  readonly keepsPartition = true;
  readonly #stream: FrameStream;
  readonly #login: ThriftLogin;
  readonly #framing: Framing;
  readonly #writer = new ThriftWriter(new OutBuffer());
  readonly #dispatch: Dispatch<Ticket>;
  readonly #server: ConnectionServer;
  readonly #context: RpcContext;
  readonly #answerer: Answerer;
  /** Refusals that wait. */
  #refusals: { readonly name: string; readonly error: string; readonly mark: Mark }[] = [];
  readonly #copies = new CopyRefusals();
  #isKnown = false;
  #isOperator = false;
  /** By when a connection whose ticket has ended is closed, monotonic ms. */
  #leaveBy = Infinity;

  constructor(
    wire: Wire,
    server: ConnectionServer,
    context: RpcContext,
    answerer: Answerer,
    framing: Framing,
  ) {
    this.#server = server;
    this.#context = context;
    this.#login = new ThriftLogin(context, wire.remote);
    this.#answerer = answerer;
    this.#framing = framing;
    this.#dispatch = new Dispatch(this, server, context);
    this.#stream = new FrameStream(wire, framing, this.#writer.out, context, this, true);
  }

  get who(): Principal {
    return this.#login.who;
  }

  get peer(): string {
    return this.#login.peer;
  }

  get remote(): string {
    return this.#stream.remote;
  }

  get readAt(): number {
    return this.#stream.readAt;
  }

  /** These clients may buffer without a bound. */
  get waitedMs(): number {
    return this.#stream.backlogMs;
  }

  get runningCount(): number {
    return this.#dispatch.runningCount;
  }

  take(chunk: Uint8Array): void {
    this.#stream.onData(chunk);
  }

  onRead(): void {}

  onFrame(): void {
    if (this.who === STRANGER) return this.#onStranger();
    if (!this.#isKnown) {
      this.#isKnown = true;
      this.#server.opened(this);
    }
    const { name, mark, tableId, partitionIndex, isBackup, timeoutMs, size, isCpp } = this.#framing;
    const served = findMessage(name);
    if (served === undefined) return this.#onUnserved(fromUtf8(name), mark);
    const deadline = this.readAt + (timeoutMs > 0 ? timeoutMs : PATIENCE_MS);
    this.#isOperator ||= served.message.rpc === ListTables || served.message.rpc === ListNodes;
    // With a spread, a get takes 120 ns more of processor time here.
    const ticket: Ticket = {
      served,
      mark,
      deadline,
      tableId,
      partitionIndex,
      isBackup,
      isCpp,
      isOperator: this.#isOperator,
      memo: undefined,
    };
    const { message } = served;
    const route = this.#dispatch.admit(message.rpc.code, ticket, size, deadline - this.readAt);
    if (route === undefined) return;
    let request: unknown;
    try {
      request = this.#read(message, ticket);
    } catch (error) {
      const isRefused = error instanceof Refused;
      if (!isRefused && !(error instanceof ThriftError)) throw error;
      const code = isRefused ? error.code : Err.INVALID_DATA;
      return this.#dispatch.refuse(message.rpc.code, ticket, code, error.message);
    }
    this.#dispatch.continueBatch();
    this.#dispatch.start(route, request, ticket, deadline, size);
  }

  /** The arguments are a struct with one field, the request. */
  #read(message: Message, ticket: Ticket): unknown {
    const from = this.#framing.arguments;
    if (from.field() < 0) throw new ThriftError("The request has no arguments");
    return message.read(from, ticket);
  }

  answer(_rpc: AnyRpc, ticket: Ticket, response: unknown): number | string {
    const { message, okHead } = ticket.served;
    const step = message.next?.(response, ticket, this.#answerer);
    if (step !== undefined) {
      if (step.afterMs === undefined) this.#ask(step, ticket);
      else setTimeout(() => this.#ask(step, ticket), step.afterMs);
      return 0;
    }
    if (message.isSilent === true) return 0;
    const type = message.responseType ?? Type.STRUCT;
    return this.#send(okHead, ticket.mark, type, (to) => {
      message.write(to, response, ticket, this.#answerer);
      return true;
    });
  }

  /** What a message needs besides its first request. */
  #ask({ rpc, request }: Step, ticket: Ticket): void {
    if (!this.isOpen) return;
    const route = this.#dispatch.admit(rpc.code, ticket, 0);
    if (route !== undefined) this.#dispatch.start(route, request, ticket, ticket.deadline, 0);
  }

  traceIdOf({ mark }: Ticket): string {
    return this.#framing.traceIdOf(mark);
  }

  fail(_rpcCode: number, ticket: Ticket, error: number, detail: string): void {
    const { served: { message, okHead }, mark } = ticket;
    if (message.isSilent === true) return;
    if (error === Err.FORWARD_TO_OTHERS && this.#forward(detail, mark)) return;
    const type = message.responseType ?? Type.STRUCT;
    const sent = this.#send(okHead, mark, type, (to) => {
      return message.writeError(to, error, detail, ticket, this.#answerer);
    });
    if (typeof sent === "number" && sent > 0) return;
    if (error === Err.WRONG_CLUSTER) {
      this.#tellOnce("An Apache Pegasus client writes to a follower cluster", detail);
    } else this.#copies.forget(ticket.tableId);
    if (error === Err.PARENT_PARTITION_MISUSED) {
      this.#tellOnce("An Apache Pegasus client uses the wrong partition", WRONG_PARTITION);
    }
    const name = error === Err.WRONG_CLUSTER
      ? this.#copies.next(ticket.tableId, this.readAt)
      : frameError(error, message.isWrite === true, detail);
    if (name === undefined) return;
    if (isRepeatedAtOnce(name)) return this.#refuseSoon(message.name, name, mark);
    this.#refuse(message.name, name, mark);
  }

  /** @returns Whether the frame of an answer has named the leader. */
  #forward(leader: string, mark: Mark): boolean {
    if (!this.isOpen) return false;
    const isSaid = this.#framing.forward(this.#writer, this.#answerer.packed(leader), mark);
    if (isSaid) this.#stream.queued();
    return isSaid;
  }

  /**
   * Sends an answer with a value.
   *
   * @param write Writes the value; false: there is none, and nothing is sent.
   * @returns Its bytes, 0 = nothing was sent; or why it cannot be written.
   */
  #send(
    okHead: Uint8Array,
    mark: Mark,
    type: number,
    write: (to: ThriftWriter) => boolean,
  ): number | string {
    if (!this.isOpen) return 0;
    const to = this.#writer;
    const at = this.#framing.beginAnswer(to, okHead, mark);
    to.field(type, 0);
    let isWritten = false;
    try {
      isWritten = write(to);
    } catch (error) {
      this.#context.log("error", "Cannot encode a response", { peer: this.peer, error });
      to.out.end = at;
      return "Cannot encode the response; see the server's log";
    }
    if (!isWritten) {
      to.out.end = at;
      return 0;
    }
    if (type === Type.STRUCT) to.stop();
    to.stop();
    const bytes = this.#framing.endAnswer(to, at);
    this.#stream.queued();
    return bytes;
  }

  #tellOnce(message: string, reason: string): void {
    if (told.has(message)) return;
    told.add(message);
    this.#context.log("warn", message, { peer: this.peer, reason });
  }

  /**
   * He may say who he is. All else is refused as its message tells errors: the Go client takes one in the frame of a
   * routing answer for a lost server, and asks until its deadline.
   */
  #onStranger(): void {
    const { name, mark } = this.#framing;
    const text = fromUtf8(name);
    if (text === NEGOTIATION) return this.#negotiate(mark);
    this.#tellOnce("Apache Pegasus clients are refused", STRANGE);
    const served = findMessage(name);
    if (served === undefined) return this.#refuse(text, "ERR_ACL_DENY", mark);
    const about = { tableId: 0, partitionIndex: 0, isBackup: false, memo: undefined };
    const ticket = { served, mark, deadline: 0, ...about };
    this.fail(served.message.rpc.code, ticket, Err.ACL_DENY, STRANGE);
  }

  /** What comes behind the message waits until it is answered. */
  #negotiate(mark: Mark): void {
    this.#stream.hold();
    const answered = (write: (to: ThriftWriter) => boolean) => {
      this.#send(answerHead(NEGOTIATION, "ERR_OK"), mark, Type.STRUCT, write);
    };
    const refused = ({ message }: Error) => this.onFault(message);
    this.#login.take(this.#framing.arguments).then(answered).catch(refused)
      .finally(() => this.#stream.release());
  }

  #onUnserved(name: string, mark: Mark): void {
    if (name === NEGOTIATION) return this.#negotiate(mark);
    this.#refuse(name, "ERR_HANDLER_NOT_FOUND", mark);
  }

  /** @param name Of the function. */
  #refuse(name: string, error: string, mark: Mark): void {
    if (!this.isOpen) return;
    this.#framing.refuse(this.#writer, name, error, mark);
    this.#stream.queued();
  }

  #refuseSoon(name: string, error: string, mark: Mark): void {
    if (this.#refusals.push({ name, error, mark }) > 1) return;
    setTimeout(() => {
      const refusals = this.#refusals;
      this.#refusals = [];
      for (const { name, error, mark } of refusals) this.#refuse(name, error, mark);
    }, REFUSAL_MS);
  }

  onBatchEnd(): void {
    this.#server.endBatch();
    this.#dispatch.endBatch();
  }

  onFault(reason: string): void {
    if (!this.isOpen) return;
    this.#context.log("warn", "Connection closed after a protocol violation by the peer", {
      peer: this.peer,
      reason,
    });
    this.#stream.end();
    this.#over();
  }

  onGone(): void {
    this.#over();
  }

  tick(now: number): void {
    if (!this.isOpen) return;
    const late = this.#stream.lateness(now);
    if (late !== undefined) return this.onFault(late);
    const ending = this.#login.ending(now);
    if (ending !== undefined) return this.#leave(ending, now);
    this.#dispatch.tick(now);
  }

  /** These clients repeat a write whose connection ends: what runs is answered before. */
  #leave(reason: string, now: number): void {
    if (this.#leaveBy === Infinity) {
      this.#leaveBy = now + LEAVE_MS;
      this.#stream.hold();
    }
    this.#dispatch.tick(now);
    if (this.runningCount > 0 && now < this.#leaveBy) return;
    this.#context.log("debug", "Connection closed", { peer: this.peer, reason });
    this.close();
  }

  recheck(): void {
    this.#login.recheck();
  }

  close(): void {
    if (!this.isOpen) return;
    this.#stream.end();
    this.#over();
  }

  drop(): void {
    if (!this.isOpen) return;
    this.#stream.destroy();
    this.#over();
  }

  #over(): void {
    this.isOpen = false;
    this.#login.end();
    this.#dispatch.close();
    this.#server.forget(this);
  }
}

/** How connections begin: each framing has its own first bytes, and the messages are the same. @param by Who answers. */
export function thriftFronts(by: Answerer): Front[] {
  const front = (magic: string, framing: (bytesMax: number) => Framing): Front => ({
    magic,
    open: (wire, server, context) => {
      const { frameBytesMax } = context.settings;
      return new ThriftConnection(wire, server, context, by, framing(frameBytesMax));
    },
  });
  return [
    front("THFT", (bytesMax) => new ThftFraming(bytesMax)),
    front("RDSN", (bytesMax) => new RdsnFraming(bytesMax, () => by.packed(by.server))),
  ];
}
