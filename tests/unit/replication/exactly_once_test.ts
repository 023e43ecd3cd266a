// Stories of repeated writes: docs/internals/replication.md §16.

import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import { formed } from "./group.ts";

Deno.test("ReplicaCore applies a repeated write of a session once", () => {
  const group = formed();
  group.write("A", "open", { kind: "openSession" });
  group.run();
  const session = group.reply("open")!.decree;
  const incr = { kind: "incr", key: utf8("n"), increment: 1n, expireTs: 0 } as const;
  group.write("A", "first", incr, session, 1);
  group.run();
  group.write("A", "again", incr, session, 1);
  group.run();
  assert.equal(group.reply("first")?.result, "1");
  assert.deepEqual(group.reply("again"), group.reply("first"));
  assert.equal(group.row("A", "n"), "1");
});

Deno.test("ReplicaCore joins a repeated write with the one in flight", () => {
  const group = formed();
  group.write("A", "open", { kind: "openSession" });
  group.run();
  const session = group.reply("open")!.decree;
  const incr = { kind: "incr", key: utf8("n"), increment: 1n, expireTs: 0 } as const;
  group.member("B").holdLog = true;
  group.write("A", "first", incr, session, 1);
  group.run();
  group.write("A", "again", incr, session, 1);
  group.run();
  group.member("B").holdLog = false;
  group.run();
  assert.equal(group.reply("first")?.result, "1");
  assert.equal(group.reply("again")?.result, "1");
  assert.equal(group.row("A", "n"), "1");
});

Deno.test("ReplicaCore remembers a session's outcome through a takeover", () => {
  const group = formed();
  group.write("A", "open", { kind: "openSession" });
  group.run();
  const session = group.reply("open")!.decree;
  const incr = { kind: "incr", key: utf8("n"), increment: 5n, expireTs: 0 } as const;
  // Logged everywhere, but the client never hears of it.
  group.drop = (to, message) => to === "A" && message.kind === "prepareAck";
  group.write("A", "first", incr, session, 1);
  group.run();
  group.crash("A");
  group.drop = () => false;
  group.failOver("A", "B");
  group.write("B", "retry", incr, session, 1);
  group.run();
  assert.equal(group.reply("retry")?.result, "5");
  assert.equal(group.row("B", "n"), "5");
});

Deno.test("ReplicaCore refuses a session it does not know", () => {
  const group = formed();
  const incr = { kind: "incr", key: utf8("n"), increment: 1n, expireTs: 0 } as const;
  group.write("A", "w", incr, 12345, 1);
  group.run();
  assert.equal(group.reply("w")?.error, Err.SESSION_EXPIRED);
  assert.equal(group.row("A", "n"), undefined);
});

Deno.test("ReplicaCore evaluates an increment against writes in flight", () => {
  const group = formed();
  const incr = { kind: "incr", key: utf8("n"), increment: 1n, expireTs: 0 } as const;
  group.member("B").holdLog = true;
  for (let i = 0; i < 5; i++) {
    group.write("A", `w${i}`, incr);
    group.run();
  }
  group.member("B").holdLog = false;
  group.run();
  for (let i = 0; i < 5; i++) assert.equal(group.reply(`w${i}`)?.result, String(i + 1));
});

Deno.test("ReplicaCore counts the results that a mutation carries as a part of it", () => {
  const group = formed();
  group.write("A", "open", { kind: "openSession" });
  group.run();
  const session = group.reply("open")!.decree;
  // 19 digits: an answer is as large as what was asked.
  const incr = { kind: "incr", key: utf8("n"), increment: 10n ** 18n, expireTs: 0 } as const;
  const count = 100;
  group.member("B").holdLog = true;
  for (let i = 1; i <= count; i++) {
    group.write("A", `w${i}`, { ...incr, increment: i === 1 ? incr.increment : 1n }, session, i);
  }
  group.member("B").holdLog = false;
  group.run();
  const perMutation = new Map<number, number>();
  for (let i = 1; i <= count; i++) {
    const { decree } = group.reply(`w${i}`)!;
    perMutation.set(decree, (perMutation.get(decree) ?? 0) + 1);
  }
  const most = Math.max(...perMutation.values());
  // 20 bytes each for the request and 19 for the result.
  assert(most > 1 && most <= Math.ceil(group.settings.mutationBytesMax / 39), `${most} in one`);
});

/** A group in which "ada" has opened a session and counted to 5 in it. */
function counted() {
  const group = formed();
  group.write("A", "open", { kind: "openSession" }, 0, 0, { user: "ada" });
  group.run();
  const session = group.reply("open")!.decree;
  const incr = { kind: "incr", key: utf8("n"), increment: 5n, expireTs: 0 } as const;
  const put = (value: string) =>
    ({ kind: "put", rows: [{ key: utf8("k"), value: utf8(value), expireTs: 0 }] }) as const;
  group.write("A", "first", incr, session, 1, { user: "ada" });
  group.run();
  assert.equal(group.reply("first")?.result, "5");
  return { group, session, incr, put };
}

Deno.test("ReplicaCore lets no user into the session of another one, also after a takeover", () => {
  const { group, session, incr, put } = counted();
  const refused = (token: string) => {
    group.run();
    assert.equal(group.reply(token)?.error, Err.SESSION_EXPIRED);
    assert.equal(group.reply(token)?.result, undefined);
  };
  group.write("A", "stolen", incr, session, 1, { user: "eve" });
  refused("stolen");
  // A sequence that is still to come cannot be taken in advance.
  group.write("A", "ahead", put("eve"), session, 2, { user: "eve" });
  refused("ahead");
  group.write("A", "second", put("ada"), session, 2, { user: "ada" });
  group.run();
  assert.equal(group.reply("second")?.error, Err.OK);
  assert.equal(group.row("A", "k"), "ada");
  group.crash("A");
  group.failOver("A", "B");
  group.write("B", "stolen again", incr, session, 1, { user: "eve" });
  refused("stolen again");
  group.write("B", "retry", incr, session, 1, { user: "ada" });
  group.run();
  assert.equal(group.reply("retry")?.result, "5");
});

Deno.test("ReplicaCore gives an answer only to the operation that had it, also after a takeover", () => {
  const { group, session, incr, put } = counted();
  group.write("A", "other", put("lost"), session, 1, { user: "ada" });
  group.run();
  assert.equal(group.reply("other")?.error, Err.SESSION_EXPIRED);
  group.crash("A");
  group.failOver("A", "B");
  group.write("B", "more", { ...incr, increment: 6n }, session, 1, { user: "ada" });
  group.run();
  assert.equal(group.reply("more")?.error, Err.SESSION_EXPIRED);
  assert.equal(group.row("B", "n"), "5");
});

Deno.test("ReplicaCore joins a write in flight with its own repetition only", () => {
  const { group, session, put } = counted();
  group.member("B").holdLog = true;
  group.write("A", "first", put("ada"), session, 2, { user: "ada" });
  group.run();
  group.write("A", "other", put("else"), session, 2, { user: "ada" });
  group.write("A", "stolen", put("ada"), session, 2, { user: "eve" });
  group.write("A", "again", put("ada"), session, 2, { user: "ada" });
  group.run();
  for (const token of ["other", "stolen"]) {
    assert.equal(group.reply(token)?.error, Err.SESSION_EXPIRED);
  }
  group.member("B").holdLog = false;
  group.run();
  assert.equal(group.reply("again")?.error, Err.OK);
  assert.equal(group.row("A", "k"), "ada");
});

Deno.test("ReplicaCore takes a write only after the one it follows", () => {
  const group = formed();
  const put = (value: string) => ({
    kind: "put" as const,
    rows: [{ key: utf8("n"), value: utf8(value), expireTs: 0 }],
  });
  group.write("A", "open", { kind: "openSession" });
  group.run();
  const session = group.reply("open")!.decree;
  // The first write was refused or lost on its way, and the second one is there already.
  group.write("A", "early", put("second"), session, 2, { follows: 1 });
  group.run();
  assert.equal(group.reply("early")?.error, Err.OUT_OF_ORDER);
  assert.equal(group.row("A", "n"), undefined);
  // In one mutation, and with the first one in flight.
  group.member("B").holdLog = true;
  group.write("A", "first", put("first"), session, 1);
  group.write("A", "second", put("second"), session, 2, { follows: 1 });
  group.run();
  group.write("A", "third", put("third"), session, 3, { follows: 2 });
  group.member("B").holdLog = false;
  group.run();
  for (const name of ["first", "second", "third"]) assert.equal(group.reply(name)?.error, Err.OK);
  assert.equal(group.row("A", "n"), "third");
  // Another primary has heard of what was done, and of nothing else.
  group.crash("A");
  group.failOver("A", "B");
  group.write("B", "early again", put("fifth"), session, 5, { follows: 4 });
  group.write("B", "fourth", put("fourth"), session, 4, { follows: 3 });
  group.run();
  assert.equal(group.reply("early again")?.error, Err.OUT_OF_ORDER);
  assert.equal(group.row("B", "n"), "fourth");
});

Deno.test("ReplicaCore does not guess what became of a write that it has forgotten", () => {
  const group = formed();
  group.write("A", "open", { kind: "openSession" });
  group.run();
  const session = group.reply("open")!.decree;
  const incr = { kind: "incr", key: utf8("n"), increment: 1n, expireTs: 0 } as const;
  const request = { token: "w5", op: incr, session, sequence: 5, answeredBelow: 5, bytes: 20 };
  group.step("A", { kind: "write", request });
  group.run();
  group.write("A", "w6", incr, session, 6, { follows: 3 });
  group.run();
  assert.equal(group.reply("w6")?.error, Err.OUT_OF_ORDER);
  assert.equal(group.row("A", "n"), "1");
});
