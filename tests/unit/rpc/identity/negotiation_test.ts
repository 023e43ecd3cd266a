// The steps of Apache Pegasus' clients, as its Java client (Java's SaslClient) and its C++ client (Cyrus SASL) take them,
// over a context that stands for the tickets.

import assert from "node:assert/strict";
import { concatBytes, fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { AccessBook, type AuthMode } from "../../../../src/rpc/identity/access_book.ts";
import {
  Negotiation,
  NegotiationStatus as Status,
} from "../../../../src/rpc/identity/negotiation.ts";
import { choiceOf, type GssAccepting } from "../../../../src/rpc/identity/sasl_gssapi.ts";
import { acceptSecurity, OPEN } from "../../../../src/rpc/identity/security.ts";
import { loadedBook } from "../../../support/access_book.ts";

const SEAL = utf8("sealed ");
const NOTHING = new Uint8Array(0);

function sealed(message: Uint8Array): Uint8Array {
  return concatBytes([SEAL, message]);
}

/** Accepts the token "for PRINCIPAL", and answers "mutual PRINCIPAL" first. */
class FakeContext implements GssAccepting {
  static open = 0;

  constructor() {
    FakeContext.open++;
  }

  accept(token: Uint8Array) {
    const [, mutual, principal] = /^(for|mutual) (.+)$/.exec(fromUtf8(token)) ?? [];
    if (principal === undefined) return Promise.reject(new Error("Invalid token was supplied"));
    const ticket = { principal, service: "pegasus/db@A", until: 5000 };
    return Promise.resolve({ reply: mutual === "mutual" ? utf8("me too") : NOTHING, ticket });
  }

  wrap(message: Uint8Array): Uint8Array {
    return sealed(message);
  }

  unwrap(message: Uint8Array): Uint8Array {
    if (!fromUtf8(message).startsWith("sealed ")) throw new Error("Message has no signature");
    return message.slice(SEAL.length);
  }

  close(): void {
    FakeContext.open--;
  }
}

function begin(auth: AuthMode = "required", hasKeys = true, book = loadedBook()): Negotiation {
  const map = new Map([["etl/node7@A", "jobs"]]);
  const rules = { service: "pegasus", host: "db", realms: ["A"], map };
  const kerberos = hasKeys ? { rules, begin: () => new FakeContext() } : undefined;
  return new Negotiation(acceptSecurity({ ...OPEN, auth }, book, undefined, kerberos));
}

type Step = readonly [status: number, msg: Uint8Array];

const LIST: Step = [Status.LIST_MECHANISMS, NOTHING];
const SELECT: Step = [Status.SELECT_MECHANISMS, utf8("GSSAPI")];

/** Sends the steps. @returns The answers as "STATUS text", and the reason if the connection has to be closed. */
async function talk(negotiation: Negotiation, ...steps: readonly Step[]): Promise<string[]> {
  const answers: string[] = [];
  for (const [status, msg] of steps) {
    try {
      const answer = await negotiation.take({ status, msg });
      answers.push(`${answer.status} ${fromUtf8(answer.msg)}`.trim());
    } catch (error) {
      answers.push(`closed: ${(error as Error).message}`);
      break;
    }
  }
  return answers;
}

const OFFER = `6 sealed ${fromUtf8(Uint8Array.of(1, 0, 0, 0))}`.trim();

Deno.test("Negotiation: Java's client is known after two steps of SASL", async () => {
  const negotiation = begin();
  const answers = await talk(
    ...[negotiation, LIST, SELECT] as const,
    [Status.INITIATE, utf8("for ada@A")],
    [Status.CHALLENGE_RESP, sealed(choiceOf(""))],
  );
  assert.deepEqual(answers, ["2 GSSAPI", "4", OFFER, "8"]);
  const { principal, until } = negotiation.admitted!;
  assert.deepEqual([principal.name, until], ["ada", 5000]);
  assert.equal(FakeContext.open, 0);
});

Deno.test("Negotiation: Cyrus' client is known after three, by the name it gives itself", async () => {
  for (
    const [principal, asked, user] of [["app@A", "app", "app"], ["etl/node7@A", "etl", "jobs"]]
  ) {
    const negotiation = begin();
    const answers = await talk(
      ...[negotiation, LIST, SELECT] as const,
      [Status.INITIATE, utf8(`mutual ${principal}`)],
      [Status.CHALLENGE_RESP, NOTHING],
      [Status.CHALLENGE_RESP, sealed(choiceOf(asked!))],
    );
    assert.deepEqual(answers, ["2 GSSAPI", "4", "6 me too", OFFER, "8"]);
    assert.equal(negotiation.admitted!.principal.name, user);
  }
  assert.equal(FakeContext.open, 0);
});

Deno.test("Negotiation: what is not the next step ends it, and is refused", async () => {
  const token: Step = [Status.INITIATE, utf8("for ada@A")];
  const choice: Step = [Status.CHALLENGE_RESP, sealed(choiceOf(""))];
  const stories: [Step[], RegExp][] = [
    [[token], /status 5, expected 1/],
    [[LIST, token], /status 5, expected 3/],
    [[LIST, SELECT, choice], /status 7, expected 5/],
    [[LIST, SELECT, token, token], /status 5, expected 7/],
    [[LIST, SELECT, token, choice, choice], /status 7, expected 0/],
    [[LIST, [Status.SELECT_MECHANISMS, utf8("PLAIN")]], /expected GSSAPI/],
    [[LIST, SELECT, [Status.INITIATE, utf8("nonsense")]], /Invalid token/],
    [[LIST, SELECT, [Status.INITIATE, new Uint8Array(65_537)]], /65537 bytes, at most 65536/],
    [[LIST, SELECT, token, [Status.CHALLENGE_RESP, choiceOf("")]], /no signature/],
    [[LIST, SELECT, token, [Status.CHALLENGE_RESP, sealed(Uint8Array.of(4, 0, 0, 0))]], /layer/],
    [[LIST, SELECT, token, [Status.CHALLENGE_RESP, sealed(NOTHING)]], /layer/],
    [
      [LIST, SELECT, token, [Status.CHALLENGE_RESP, sealed(choiceOf("root"))]],
      /requested the identity "root"/,
    ],
    [[LIST, SELECT, [Status.INITIATE, utf8("for ada@B")], choice], /realm/],
    [[LIST, SELECT, [Status.INITIATE, utf8("for ada/admin@A")], choice], /several components/],
    [[LIST, SELECT, [Status.INITIATE, utf8("mutual ada@A")], choice], /after the last token/],
  ];
  for (const [steps, reason] of stories) {
    const negotiation = begin();
    const answers = await talk(negotiation, ...steps);
    assert.match(answers.at(-1)!, reason);
    assert.equal(answers.length, steps.length);
    // After a whole story the user is in; the sixth message ends the connection all the same.
    if (steps.length < 5) assert.equal(negotiation.admitted, undefined);
    negotiation.end();
  }
  assert.equal(FakeContext.open, 0);
});

Deno.test("Negotiation: without authentication the client is told to go on", async () => {
  for (const negotiation of [new Negotiation(undefined), begin("off"), begin("optional", false)]) {
    assert.deepEqual(await talk(negotiation, LIST), ["9"]);
    assert.equal(negotiation.admitted!.principal.name, "");
  }
  const answers = await talk(begin("required", false), LIST);
  assert.match(answers[0]!, /^closed: This server does not accept Kerberos tickets/);
  assert.deepEqual(await talk(begin("optional"), LIST), ["2 GSSAPI"]);
});

Deno.test("Negotiation: the connection is closed if the server has not loaded the user's roles", async () => {
  const negotiation = begin("required", true, new AccessBook());
  const responses = await talk(
    ...[negotiation, LIST, SELECT] as const,
    [Status.INITIATE, utf8("for ada@A")],
    [Status.CHALLENGE_RESP, sealed(choiceOf(""))],
  );
  negotiation.end();
  assert.match(responses.at(-1), /^closed: The server has not loaded/);
  assert.equal(negotiation.admitted, undefined);
});
