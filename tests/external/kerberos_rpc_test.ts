// Tickets over real sockets, with a key distribution centre of MIT on this machine.

import assert from "node:assert/strict";
import { errorName, type StoreError } from "../../src/base/errors.ts";
import { concatBytes } from "../../src/base/bytes.ts";
import { ticketProver } from "../../src/client/kerberos.ts";
import type { IncomingCall } from "../../src/rpc/contract.ts";
import { FrameKind } from "../../src/rpc/frame.ts";
import type { AccessBook } from "../../src/rpc/identity/access_book.ts";
import { loadedBook } from "../support/access_book.ts";
import { GssAcceptor, openContext, type TicketSource } from "../../src/rpc/identity/gssapi.ts";
import { encodeHello } from "../../src/rpc/identity/hello.ts";
import {
  choiceOf,
  type GssAccepting,
  type GssOpened,
  readChoice,
} from "../../src/rpc/identity/sasl_gssapi.ts";
import {
  acceptSecurity,
  clientDialSecurity,
  OPEN,
  type SecurityOptions,
} from "../../src/rpc/identity/security.ts";
import {
  showTicket,
  type TicketExchange,
  TicketProver,
  ticketQuestion,
} from "../../src/rpc/identity/ticket_login.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { TcpRpcServer } from "../../src/rpc/rpc_server.ts";
import { type KerberosRules, readPrincipalMap } from "../../src/schema/principal_map.ts";
import { decode, encode } from "../../src/schema/codec/codec.ts";
import { bytes, struct } from "../../src/schema/codec/field.ts";
import { defineRpc } from "../../src/schema/messages/rpc.ts";
import { KeyCentre, REALM } from "../support/key_centre.ts";
import {
  CLIENT,
  frameOf,
  ManualTimers,
  MemoryLog,
  optionsOf,
  SERVER,
  Stranger,
} from "../unit/rpc/fixture.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

const shape = { request: { body: bytes }, response: { body: bytes } };
const Ask = defineRpc({ code: 60_010, name: "test_ask", access: "user", ...shape });
const Change = defineRpc({ code: 60_011, name: "test_change", access: "admin", ...shape });
const Slow = defineRpc({ code: 60_012, name: "test_slow", access: "user", ...shape });
/** Calls that wait for their answer. */
const slow: IncomingCall<typeof BODY>[] = [];
const BODY = { body: new Uint8Array([1]) };
/** Only ever waited for by a failure. */
const PATIENCE_MS = 60_000;
const SERVICE = "pegasus/db.test";

interface Setting {
  readonly address: string;
  readonly book: AccessBook;
  readonly audited: string[];
  readonly connections: () => number;
  /** Asks with a ticket. @returns The user that the server saw, or the error with its reason. */
  ask(
    source: TicketSource | TicketProver,
    rpc?: typeof Ask,
    connectTimeoutMs?: number,
  ): Promise<string>;
}

/** A centre with a server's key table and one of three people. */
async function withCentre(
  story: (centre: KeyCentre, keys: { server: string; people: string }) => Promise<void>,
): Promise<void> {
  await using centre = await KeyCentre.start();
  const server = await centre.keytab("server.keytab", SERVICE, "pegasus/other", "http/db.test");
  const people = await centre.keytab("people.keytab", "ada", "bob/admin", "eve/admin");
  await story(centre, { server, people });
}

async function withServer(
  keys: string | (() => GssAccepting),
  story: (setting: Setting) => Promise<void>,
  { auth = "required", timers, ...given }:
    & Partial<KerberosRules>
    & { auth?: SecurityOptions["auth"]; timers?: ManualTimers } = {},
): Promise<void> {
  const map = readPrincipalMap(`bob/admin@${REALM} = root`);
  const rules = { service: "pegasus", host: "", realms: [REALM], map, ...given };
  const acceptor = typeof keys === "string" ? await GssAcceptor.open(keys) : { begin: keys };
  const book = loadedBook("a secret of all servers");
  const audited: string[] = [];
  const log = new MemoryLog();
  const server = new TcpRpcServer({
    ...optionsOf({ ...SERVER, node: "" }, { frameTimeoutMs: PATIENCE_MS }, timers, log),
    accept: acceptSecurity({ ...OPEN, auth }, book, undefined, {
      rules,
      begin: () => acceptor.begin(),
    }),
    audit: {
      ended: ({ who, peer, rpc, error }) =>
        audited.push(`${who.name} from ${peer}: ${rpc.name} ${errorName(error)}`),
      refused: (_peer, reason) => audited.push(reason),
    },
  });
  for (const rpc of [Ask, Change]) {
    server.handle(rpc, (_request, call) => {
      call.reply({ body: new TextEncoder().encode(call.who!.name) });
    });
  }
  server.handle(Slow, (_request, call) => void slow.push(call));
  const address = await server.listen("127.0.0.1:0");
  const clients: TcpRpcClient[] = [];
  const ask: Setting["ask"] = async (source, rpc = Ask, connectTimeoutMs = PATIENCE_MS) => {
    const prover = source instanceof TicketProver ? source : ticketProver(source);
    const dial = clientDialSecurity(prover, undefined);
    const client = new TcpRpcClient({
      ...optionsOf(CLIENT, { connectTimeoutMs }, undefined, log),
      dial,
    });
    clients.push(client);
    try {
      return new TextDecoder().decode((await client.call(address, rpc, BODY, PATIENCE_MS)).body);
    } catch (error) {
      const { code, message } = error as StoreError;
      return `${errorName(code)} ${message}`;
    }
  };
  try {
    const connections = () => server.connectionCount;
    await story({ address, book, audited, connections, ask });
  } finally {
    await Promise.all(clients.map((one) => one.close()));
    await server.close(0);
  }
}

Deno.test(
  "Kerberos: a ticket lets its user in, and the rules say who that is",
  needs("kerberos"),
  async () => {
    await withCentre(async (centre, { server, people }) => {
      await centre.logIn(people, "ada");
      await withServer(server, async ({ ask, audited, book }) => {
        const by = (principal: string) => ({ service: SERVICE, keytab: people, principal });
        // The tickets of the user who runs the process, then those of a key table.
        assert.equal(await ask({ service: SERVICE }), "ada");
        assert.equal(await ask(by("ada")), "ada");
        assert.equal(await ask(by("bob/admin")), "root");
        assert.match(await ask(by("eve/admin")), /^UNAUTHENTICATED .*has several components/);
        assert.match(await ask({ service: "http/db.test" }), /^UNAUTHENTICATED .*is for "http\/db/);
        assert.match(await ask({ service: "pegasus/nowhere" }), /^UNAUTHENTICATED .*not found in/);
        assert.match(await ask(by("unlisted")), /^UNAUTHENTICATED There is no|No Kerberos ticket/);
        // A rank follows the list at once, and dropping a user leaves the rights of the name.
        assert.match(await ask(by("bob/admin"), Change), /^ACL_DENY/);
        book.update([{ name: "root", admin: true, verifier: undefined, createdAt: 0 }]);
        assert.equal(await ask(by("bob/admin"), Change), "root");
        book.update([]);
        assert.equal(await ask(by("bob/admin")), "root");
        // Who he is here, and who he is there.
        const changed = audited.find((line) => line.endsWith("test_change OK"))!;
        assert.match(changed, /^root from bob\/admin@TEST\.PEGASUS@127\.0\.0\.1:\d+: /);
        assert.ok(audited.some((line) => line.includes('"eve/admin@TEST.PEGASUS"')), `${audited}`);
      });
      const named = { host: "db.test" };
      await withServer(server, async ({ ask }) => {
        assert.equal(await ask({ service: SERVICE }), "ada");
        assert.match(
          await ask({ service: "pegasus/other" }),
          /^UNAUTHENTICATED .*is pegasus\/db.test/,
        );
      }, named);
      await withServer(server, async ({ ask }) => {
        assert.match(await ask({ service: SERVICE }), /^UNAUTHENTICATED .*realm/);
      }, { realms: ["ELSEWHERE"], auth: "optional" });
      // Without authentication a ticket is not shown to a server that does not prove itself.
      await withServer(server, async ({ ask }) => {
        assert.match(await ask({ service: SERVICE }), /^UNAUTHENTICATED .*did not authenticate/);
      }, { auth: "off" });
      // Old keys stay in the table, and so do old tickets.
      await centre.renew(server, SERVICE);
      await withServer(
        server,
        async ({ ask }) => assert.equal(await ask({ service: SERVICE }), "ada"),
      );
    });
  },
);

/** Opens a connection as a dialer of tickets would. @returns It, and what its proof must speak about. */
async function greet(address: string): Promise<{ stranger: Stranger; exchange: TicketExchange }> {
  const stranger = await Stranger.dial(address);
  const dialerNonce = new Uint8Array(18).fill(7);
  const hello = encodeHello(CLIENT, { nonce: dialerNonce, mechanism: "GSSAPI" });
  await stranger.write(frameOf(FrameKind.HELLO, 0, 0, 0, hello));
  const question = (await stranger.read())!;
  assert.equal(question.kind, FrameKind.AUTH);
  const acceptorNonce = decode(ticketQuestion, question.body, "question").nonce;
  return { stranger, exchange: { ...CLIENT, dialerNonce, acceptorNonce } };
}

Deno.test(
  "Kerberos: tokens that were seen, cut, invented or too long are refused",
  needs("kerberos"),
  async () => {
    await withCentre(async (centre, { server, people }) => {
      await centre.logIn(people, "ada");
      await withServer(server, async ({ address, ask }) => {
        const answer = async (make: (exchange: TicketExchange) => Promise<Uint8Array>) => {
          const { stranger, exchange } = await greet(address);
          const request = frameOf(FrameKind.REQUEST, Ask.code, 1, 5000, encode(Ask.request, BODY));
          // The request does not wait for the answer: it is heard when he is in, or not at all.
          const proof = frameOf(FrameKind.AUTH, 0, 0, 0, await make(exchange));
          await stranger.write(concatBytes([proof, request])).catch(() => {});
          const frames = [];
          for (
            let frame = await stranger.read();
            frame !== undefined;
            frame = await stranger.read()
          ) {
            frames.push(frame);
            if (frame.kind === FrameKind.RESPONSE) break;
          }
          stranger.close();
          const last = frames.at(-1);
          return last?.kind === FrameKind.BYE
            ? `${errorName(last.word)} ${new TextDecoder().decode(last.body)}`
            : frames.map(({ kind }) => kind).join();
        };
        const contexts: GssOpened[] = [];
        const open = async () => {
          const context = await openContext({ service: SERVICE });
          contexts.push(context);
          return context;
        };
        const seen = await open();
        const good = `${FrameKind.HELLO},${FrameKind.RESPONSE}`;
        assert.equal(await answer((exchange) => showTicket(seen, exchange)), good);
        assert.match(await answer((exchange) => showTicket(seen, exchange)), /replay/);
        const elsewhere = (exchange: TicketExchange) => ({
          ...exchange,
          dialerNonce: new Uint8Array(18),
        });
        const moved = answer(async (exchange) =>
          await showTicket(await open(), elsewhere(exchange))
        );
        assert.match(await moved, /^UNAUTHENTICATED .*is bound to another connection/);
        const shown = struct({ token: bytes, proof: bytes });
        const withToken = (token: Uint8Array) => () =>
          Promise.resolve(encode(shown, { token, proof: new Uint8Array(96) }));
        const fresh = await open();
        const cut = fresh.token.slice(0, fresh.token.length / 2);
        const long = new Uint8Array(60_000).map((_, i) => i * 7);
        const bad = [new Uint8Array(0), cut, fresh.token.slice(0, 30), long, long.slice(0, 700)];
        for (const token of bad) assert.match(await answer(withToken(token)), /^UNAUTHENTICATED /);
        assert.match(
          await answer(withToken(new Uint8Array(66_000))),
          /^PROTOCOL_ERROR .*at most 65/,
        );
        assert.match(await answer(() => Promise.resolve(long)), /^UNAUTHENTICATED /);
        for (const context of contexts) context.close();
        assert.equal(await ask({ service: SERVICE }), "ada");
      });
    });
  },
);

Deno.test(
  "Kerberos: the key centre may be gone for those who have tickets, and the event loop goes on",
  needs("kerberos"),
  async () => {
    await withCentre(async (centre, { server, people }) => {
      await centre.logIn(people, "ada");
      await withServer(server, async ({ ask }) => {
        assert.equal(await ask({ service: SERVICE }), "ada");
        await centre.pause();
        const many = Array.from({ length: 100 }, () => ask({ service: SERVICE }));
        assert.deepEqual(new Set(await Promise.all(many)), new Set(["ada"]));
        const without = { service: SERVICE, keytab: people, principal: "eve/admin" };
        assert.match(
          await ask(without),
          /^UNAUTHENTICATED .*No Kerberos ticket is available: .*contact/,
        );
        const resume = await centre.stall();
        // One call into the library waits, and a user with a ticket does not.
        const fetched = Promise.withResolvers<void>();
        const slow = new TicketProver(() => openContext(without).finally(() => fetched.resolve()));
        const late = ask(slow, Ask, 2000);
        assert.equal(await ask({ service: SERVICE }), "ada");
        assert.match(await late, /^CONNECT_FAILED .*handshake timed out: the /);
        await resume();
        await fetched.promise;
      });
    });
  },
);

Deno.test(
  "Kerberos: a connection ends with its ticket, and the client comes back with another",
  needs("kerberos"),
  async () => {
    await withCentre(async (centre, { server, people }) => {
      await centre.logIn(people, "ada", "1h");
      const timers = new ManualTimers();
      await withServer(server, async ({ ask, connections, audited }) => {
        assert.equal(await ask({ service: SERVICE }), "ada");
        timers.jump(50 * 60_000);
        assert.equal(connections(), 1);
        timers.jump(11 * 60_000);
        assert.equal(connections(), 0);
        assert.deepEqual(audited, []);
        assert.equal(await ask({ service: SERVICE }), "ada");
      }, { timers });
    });
  },
);

Deno.test("Kerberos: what runs when a ticket ends is answered, if that does not take too long", async () => {
  // Tickets without a centre, so that their end is known to the millisecond.
  const lifeMs = 20_000;
  const accepting: GssAccepting = {
    accept: () => {
      const ticket = {
        principal: `ada@${REALM}`,
        service: `${SERVICE}@${REALM}`,
        until: Date.now() + lifeMs,
      };
      return Promise.resolve({ reply: new Uint8Array(0), ticket });
    },
    wrap: (message) => message,
    unwrap: (sealed) => sealed,
    close: () => {},
  };
  const shown: GssOpened = {
    token: new Uint8Array(1),
    seal: (id) => Promise.resolve(choiceOf(id)),
    unseal: (sealed) => Promise.resolve(readChoice(sealed)),
    close: () => {},
  };
  let opened = 0;
  const prover = new TicketProver(() => {
    opened++;
    return Promise.resolve(shown);
  });
  const timers = new ManualTimers();
  await withServer(() => accepting, async ({ ask, connections }) => {
    const running = ask(prover, Slow);
    await waitFor("the call runs", () => slow.length === 1);
    timers.jump(lifeMs + 1000);
    assert.equal(connections(), 1);
    slow.pop()!.reply(BODY);
    assert.equal(await running, "\x01");
    await waitFor("the client comes back", () => opened === 2);
  }, { timers });
  await withServer(() => accepting, async ({ ask }) => {
    const endless = ask(prover, Slow);
    await waitFor("the call runs", () => slow.length === 1);
    timers.jump(lifeMs + 1000);
    timers.jump(5000);
    assert.match(await endless, /^CONNECTION_LOST .*ticket of user "ada" has expired/);
    assert.equal(slow.pop()!.isGone, true);
  }, { timers });
});

Deno.test("Kerberos: a client asks for one ticket at a time, and those who wait fail with it", async () => {
  let opened = 0;
  const gates: ((reason: Error) => void)[] = [];
  const prover = new TicketProver(() => {
    opened++;
    return new Promise((_, reject) => gates.push(reject));
  });
  const all = Array.from({ length: 20 }, () => prover.open().catch(({ message }) => message));
  await waitFor("the first one asks", () => gates.length === 1);
  gates[0]!(new Error("no answer"));
  assert.deepEqual(new Set(await Promise.all(all)), new Set(["no answer"]));
  assert.equal(opened, 1);
});

Deno.test("Kerberos: where the library cannot be loaded it is said what to install", async () => {
  const module = new URL("../../src/rpc/identity/gssapi.ts", import.meta.url).href;
  const program = `import { GssAcceptor } from "${module}";
    await GssAcceptor.open("x").catch((error) => console.log(error.message));`;
  const file = Deno.makeTempFileSync({ suffix: ".ts" });
  try {
    Deno.writeTextFileSync(file, program);
    // Without permission for native code no library is found.
    const args = ["run", "--no-prompt", "--no-check", "--allow-read", file];
    const { stdout } = await new Deno.Command(Deno.execPath(), { args }).output();
    const said = new TextDecoder().decode(stdout);
    assert.match(
      said,
      /^Kerberos requires the library libgssapi_krb5.so.2, from the package libgssapi/,
    );
  } finally {
    Deno.removeSync(file);
  }
});

Deno.test(
  "Kerberos: clients that share a keytab log in concurrently with one initial ticket",
  needs("kerberos"),
  async () => {
    await withCentre(async (centre, { people }) => {
      const rounds = 10;
      for (let round = 0; round < rounds; round++) {
        // Each keytab path has its own ticket cache, so every round starts with an empty one.
        const keytab = `${people}.${round}`;
        Deno.copyFileSync(people, keytab);
        const logins = await Promise.allSettled(Array.from({ length: 8 }, async (_, i) => {
          const service = i % 2 === 0 ? SERVICE : "pegasus/other";
          (await ticketProver({ service, keytab, principal: "ada" }).open()).close();
        }));
        assert.deepEqual(logins.filter(({ status }) => status === "rejected"), []);
      }
      // A second initial ticket would have replaced the cache while another login was reading it.
      const log = Deno.readTextFileSync(`${centre.dir}/kdc.log`);
      assert.equal(log.match(/AS_REQ .*ISSUE/g)?.length, rounds);
    });
  },
);
