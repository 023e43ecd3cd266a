// An administrative message as a conversation with our servers: it asks them one thing after the other, and returns the
// fields of the response. Tools want a response to every question, so errors are told there and never in the frame.

import { assert } from "../../base/assert.ts";
import { Err } from "../../base/errors.ts";
import { type PartitionId, partitionId } from "../../base/ids.ts";
import { SchemaError } from "../../schema/codec/field.ts";
import { RemoteCommand } from "../../schema/messages/meta_rpc.ts";
import type { Rpc } from "../../schema/messages/rpc.ts";
import { type ThriftWriter, Type } from "../binary.ts";
import { metaError } from "../errors.ts";
import {
  errorName,
  type Fields,
  type gpid,
  type Of,
  optional,
  type Shape,
  struct,
  text,
} from "../fields.ts";
import { type Answerer, type Message, Refused, type Step } from "../message.ts";

/** Questions to our servers, one after the other, up to what they lead to. */
export type Talk<T> = Generator<Step, T, unknown>;

/** The response of a message that returns nothing but its outcome. */
export const DONE = { hint: [2, text] } as const;
/** The same, for messages whose hint is optional. */
export const DONE_OR_HINT = { hint: [2, optional(text)] } as const;

/** The refusal of a request with an invalid argument. */
export function invalid(reason: string): Refused {
  return new Refused(Err.INVALID_ARGUMENT, reason);
}

/** @throws {Refused} If the gpid cannot name a partition */
export function partitionNamed({ tableId, index }: Of<typeof gpid>): PartitionId {
  if (tableId > 0 && index >= 0 && index < 65_536) return partitionId(tableId, index);
  throw invalid(`There is no partition ${tableId}.${index}`);
}

/** One question. @throws {Refused} If it is none that our own client could send */
export function* ask<Q, A>(rpc: Rpc<Q, A>, request: Q): Talk<A> {
  let checked: Q;
  try {
    checked = rpc.request.read(rpc.request.write(request), rpc.name);
  } catch (error) {
    if (!(error instanceof SchemaError)) throw error;
    throw new Refused(Err.INVALID_ARGUMENT, error.message);
  }
  return (yield { rpc, request: checked }) as A;
}

/** Rows that a command prints for programs, those of all shards. */
export function* rowsOf<T>(command: string, ...args: string[]): Talk<T[]> {
  const { output } = yield* ask(RemoteCommand, { command, args });
  const lines = output.split("\n").filter((line) => line !== "");
  return lines.map((line) => JSON.parse(line.slice(line.indexOf("{"))) as T);
}

/** The client that an answer names servers to; known after the first question. */
export interface Listener {
  by: Answerer;
}

/** What is remembered of a request until it is answered. */
interface Memo<R> {
  readonly listener: Listener;
  readonly talk: Talk<Partial<R> | void>;
  outcome: { readonly fields: R } | { readonly refused: Refused } | undefined;
}

/**
 * Declares a message.
 *
 * @param declared.first What `talk` asks for first, whatever the request says.
 * @param declared.response The fields after `err`, which is field 1 of every response. A field `hint` carries the detail of an error.
 * @param declared.writeCpp Writes the fields after `err` for C++ clients, if the response names servers (host_ports.ts).
 * @param declared.talk Returns the fields of the response that are not empty, or throws {@link Refused}.
 */
export function adminMessage<const Q extends Shape, const A extends Shape>(declared: {
  readonly name: string;
  readonly first: Rpc<unknown, unknown>;
  readonly request: Q;
  readonly response: A;
  writeCpp?(to: ThriftWriter, fields: Fields<A>): void;
  talk(request: Fields<Q>, listener: Listener): Talk<Partial<Fields<A>> | void>;
}): Message {
  type R = Fields<A>;
  const { name, first, talk, writeCpp } = declared;
  const request = struct(declared.request);
  const response = struct<Shape>({ err: [1, errorName], ...declared.response });
  const writeError = (to: ThriftWriter, code: number, detail: string) => {
    response.writeFields(to, { ...response.absent(), err: metaError(code), hint: detail });
    return true;
  };
  return {
    name,
    rpc: first,
    read(from, asked) {
      const listener = {} as Listener;
      const memo: Memo<R> = {
        listener,
        talk: talk(request.read(from), listener),
        outcome: undefined,
      };
      asked.memo = memo;
      const step = memo.talk.next();
      assert(step.done !== true && step.value.rpc === first, "Begins with another question", {
        name,
      });
      return step.value.request;
    },
    next(answer, asked, by) {
      const memo = asked.memo as Memo<R>;
      memo.listener.by = by;
      try {
        const step = memo.talk.next(answer);
        if (step.done !== true) return step.value;
        memo.outcome = { fields: { ...response.absent(), ...step.value, err: "ERR_OK" } as R };
      } catch (error) {
        if (!(error instanceof Refused)) throw error;
        memo.outcome = { refused: error };
      }
      return undefined;
    },
    write(to, _answer, asked) {
      const outcome = (asked.memo as Memo<R>).outcome!;
      if ("refused" in outcome) writeError(to, outcome.refused.code, outcome.refused.message);
      else if (asked.isCpp === true && writeCpp !== undefined) {
        to.field(Type.STRUCT, 1);
        to.text("ERR_OK");
        writeCpp(to, outcome.fields);
      } else response.writeFields(to, outcome.fields);
    },
    writeError,
  };
}
