// Handwritten codecs (pack.ts) for the messages of every get, put and prepare. The messages are declared with all others and
// have the same bytes; tests/unit/schema/codec/hand_codec_test.ts compares both paths. A reader accepts only the exact shape,
// and the general path then reads the message or reports its error.

import type { DirectCodec, Packer } from "./pack.ts";

const U16_MAX = 0xffff;
const U32_MAX = 0xffffffff;

interface PutRequest {
  readonly partition: number;
  readonly session: number;
  readonly sequence: number;
  readonly answeredBelow: number;
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly expireTs: number;
  readonly follows: number;
  readonly revision: number | undefined;
}

export const putRequest: DirectCodec<PutRequest> = {
  write(out, value) {
    out.array(9);
    out.uint(value.partition);
    out.uint(value.session);
    out.uint(value.sequence);
    out.uint(value.answeredBelow);
    out.bin(value.key);
    out.bin(value.value);
    out.uint(value.expireTs);
    out.uint(value.follows);
    out.uint(value.revision ?? 0);
  },
  read(from) {
    const fields = from.array();
    if (fields !== 9) return from.fail();
    return {
      partition: from.uint(),
      session: from.uint(),
      sequence: from.uint(),
      answeredBelow: from.uint(),
      key: from.bin(),
      value: from.bin(),
      expireTs: from.uint(U32_MAX),
      follows: from.uint(),
      revision: from.uint(),
    };
  },
};

export const writeResponse: DirectCodec<
  { readonly decree: number; readonly result: Uint8Array | undefined }
> = {
  write(out, value) {
    out.array(2);
    out.uint(value.decree);
    out.bin(value.result);
  },
  read: (from) =>
    from.array() === 2 ? { decree: from.uint(), result: from.binOrNil() } : from.fail(),
};

interface GetRequest {
  readonly partition: number;
  readonly stale: boolean;
  readonly key: Uint8Array;
  readonly stalenessMaxMs: number;
}

export const getRequest: DirectCodec<GetRequest> = {
  write(out, value) {
    out.array(4);
    out.uint(value.partition);
    out.bool(value.stale);
    out.bin(value.key);
    out.uint(value.stalenessMaxMs);
  },
  read(from) {
    if (from.array() !== 4) return from.fail();
    return {
      partition: from.uint(),
      stale: from.bool(),
      key: from.bin(),
      stalenessMaxMs: from.uint(),
    };
  },
};

export const getResponse: DirectCodec<{ readonly value: Uint8Array | undefined }> = {
  write(out, { value }) {
    out.array(1);
    out.bin(value);
  },
  read: (from) => from.array() === 1 ? { value: from.binOrNil() } : from.fail(),
};

export const getsRequest: DirectCodec<{ readonly gets: Uint8Array }> = {
  write(out, { gets }) {
    out.array(1);
    out.bin(gets);
  },
  read: (from) => from.array() === 1 ? { gets: from.bin() } : from.fail(),
};

export const getsResponse: DirectCodec<{ readonly answers: Uint8Array }> = {
  write(out, { answers }) {
    out.array(1);
    out.bin(answers);
  },
  read: (from) => from.array() === 1 ? { answers: from.bin() } : from.fail(),
};

interface PeerHead {
  readonly partition: number;
  readonly from: string;
  readonly incarnation: number;
  readonly ballot: number;
}

function writePeerHead(out: Packer, head: PeerHead): void {
  out.uint(head.partition);
  out.text(head.from);
  out.uint(head.incarnation);
  out.uint(head.ballot);
}

interface PrepareBody extends PeerHead {
  readonly role: "secondary" | "learner";
  readonly signature: number;
  readonly reconcileEnd: number;
  readonly mutation: Uint8Array;
  readonly committed: number;
}

const ROLES = ["secondary", "learner"] as const;

export const prepare: DirectCodec<PrepareBody> = {
  write(out, value) {
    out.array(9);
    writePeerHead(out, value);
    // The sender's name stays the last long text: see Packer.text.
    out.choice(value.role);
    out.uint(value.signature);
    out.uint(value.reconcileEnd);
    out.bin(value.mutation);
    out.uint(value.committed);
  },
  read(from) {
    if (from.array() !== 9) return from.fail();
    return {
      partition: from.uint(),
      from: from.name(),
      incarnation: from.uint(),
      ballot: from.uint(),
      role: from.choice(ROLES),
      signature: from.uint(),
      reconcileEnd: from.uint(),
      mutation: from.bin(),
      committed: from.uint(),
    };
  },
};

interface PrepareAckBody extends PeerHead {
  readonly signature: number;
  readonly decree: number;
  readonly error: number;
  readonly lastPrepared: number;
  readonly committed: number;
  readonly loggedUs: number;
  readonly diskUs: number;
}

export const prepareAck: DirectCodec<PrepareAckBody> = {
  write(out, value) {
    out.array(11);
    writePeerHead(out, value);
    out.uint(value.signature);
    out.uint(value.decree);
    out.uint(value.error);
    out.uint(value.lastPrepared);
    out.uint(value.committed);
    out.uint(value.loggedUs);
    out.uint(value.diskUs);
  },
  read(from) {
    const fields = from.array();
    if (fields !== 11 && fields !== 9) return from.fail();
    return {
      partition: from.uint(),
      from: from.name(),
      incarnation: from.uint(),
      ballot: from.uint(),
      signature: from.uint(),
      decree: from.uint(),
      error: from.uint(U16_MAX),
      lastPrepared: from.uint(),
      committed: from.uint(),
      loggedUs: fields === 11 ? from.uint() : 0,
      diskUs: fields === 11 ? from.uint() : 0,
    };
  },
};
