// Clients of Apache Pegasus that say who they are, over real sockets and with real tickets: as the Java client, which is
// known after two steps, and with the library that the C++ client uses.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { thriftFronts } from "../../src/thrift/connection.ts";
import type { AuthMode } from "../../src/rpc/identity/access_book.ts";
import { loadedBook } from "../support/access_book.ts";
import { GssAcceptor, openContext } from "../../src/rpc/identity/gssapi.ts";
import { NegotiationStatus as Status } from "../../src/rpc/identity/negotiation.ts";
import { acceptSecurity, OPEN } from "../../src/rpc/identity/security.ts";
import type { KerberosEnd } from "../../src/rpc/identity/ticket_login.ts";
import { TcpRpcServer } from "../../src/rpc/rpc_server.ts";
import { Get } from "../../src/schema/messages/client_rpc.ts";
import { KeyCentre, REALM } from "../support/key_centre.ts";
import { type Framed, OriginalClient } from "../support/original_client.ts";
import { ManualTimers, MemoryLog, optionsOf, SERVER } from "../unit/rpc/fixture.ts";
import { needs } from "../support/requirements.ts";
import { serveThroughOutage } from "../support/meta_outage.ts";
import { begin, say } from "../support/thrift_login.ts";

const SERVICE = "pegasus/db.test";

interface Stage {
  readonly address: string;
  readonly audited: string[];
  readonly timers: ManualTimers;
  dial(framed?: Framed): Promise<OriginalClient>;
}

async function withServer(
  auth: AuthMode,
  kerberos: KerberosEnd | undefined,
  story: (stage: Stage) => Promise<void>,
): Promise<void> {
  const accept = acceptSecurity({ ...OPEN, auth }, loadedBook(), undefined, kerberos);
  const audited: string[] = [];
  const audit = {
    ended: () => {},
    refused: (_from: string, why: string) => void audited.push(why),
  };
  const timers = new ManualTimers();
  const options = optionsOf(SERVER, {}, timers, new MemoryLog());
  const server = new TcpRpcServer({ ...options, accept, audit });
  server.handle(
    Get,
    (_request, call) => call.reply({ value: utf8(`${call.who!.name} ${call.peer}`) }),
  );
  server.fronts.push(...thriftFronts({ server: "here:1", packed: () => 0n }));
  const address = await server.listen("127.0.0.1:0");
  const opened: OriginalClient[] = [];
  const dial = async (framed?: Framed) => {
    const client = await OriginalClient.connect(address, framed);
    opened.push(client);
    return client;
  };
  try {
    await story({ address, audited, timers, dial });
  } finally {
    for (const client of opened) await client.close();
    await server.close(0);
  }
}

/** The user that the server takes the client for, and from where; or what it answers instead. */
async function whoIs(client: OriginalClient): Promise<string> {
  const { frame, response } = await client.call("GET", { tableId: 2 }, utf8("\0\x01hs"));
  return frame === "ERR_OK" ? fromUtf8(response.value) : frame;
}

async function withCentre(
  story: (centre: KeyCentre, kerberos: KerberosEnd) => Promise<void>,
): Promise<void> {
  await using centre = await KeyCentre.start();
  const acceptor = await GssAcceptor.open(await centre.keytab("server.keytab", SERVICE));
  await centre.logIn(await centre.keytab("people.keytab", "app"), "app");
  const rules = { service: "pegasus", host: "db.test", realms: [REALM], map: new Map() };
  await story(centre, { rules, begin: () => acceptor.begin() });
}

Deno.test(
  "Thrift login: a ticket in the steps of the Java client, until it ends",
  needs("kerberos"),
  async () => {
    await withCentre(async (_centre, kerberos) => {
      await withServer("required", kerberos, async ({ dial, timers, audited }) => {
        const client = await dial();
        assert.equal(await whoIs(client), "ERR_ACL_DENY");
        await begin(client);
        assert.equal(await whoIs(client), "ERR_ACL_DENY");
        const context = await openContext({ service: SERVICE });
        const offer = await say(client, Status.INITIATE, context.token);
        assert.equal(offer.status, Status.CHALLENGE);
        assert.equal(await context.unseal(offer.msg), "");
        // What is sent behind the last step waits for it.
        const last = say(client, Status.CHALLENGE_RESP, await context.seal(""));
        const next = whoIs(client);
        assert.equal((await last).status, Status.SUCC);
        assert.match(await next, /^app app@127\.0\.0\.1:\d+$/);
        context.close();
        timers.jump(50 * 60_000);
        assert.match(await whoIs(client), /^app /);
        timers.jump(11 * 60_000);
        await assert.rejects(whoIs(client), /closed|ECONNRESET|EPIPE/);
        const other = await dial();
        await begin(other);
        await assert.rejects(say(other, Status.INITIATE, utf8("no token")), /closed/);
        assert.equal(audited.length, 1);
      });
    });
  },
);

/** Cyrus' client: lines of base64, "C: " from it and "S: " to it. */
class CyrusClient {
  readonly #process: Deno.ChildProcess;
  readonly #to: WritableStreamDefaultWriter<Uint8Array>;
  readonly #from: ReadableStreamDefaultReader<Uint8Array>;
  #text = "";

  constructor(user: string) {
    const args = ["-m", "GSSAPI", "-s", "pegasus", "-n", "db.test", "-u", user];
    this.#process = new Deno.Command("stdbuf", {
      args: ["-o0", "sasl-sample-client", ...args],
      stdin: "piped",
      stdout: "piped",
      stderr: "null",
    }).spawn();
    this.#to = this.#process.stdin.getWriter();
    this.#from = this.#process.stdout.getReader();
  }

  async hear(message: Uint8Array): Promise<void> {
    await this.#to.write(utf8(`S: ${Buffer.from(message).toString("base64")}\n`));
  }

  async message(): Promise<Uint8Array<ArrayBuffer>> {
    for (;;) {
      const found = /C: (\S*)\n/.exec(this.#text);
      if (found !== null) {
        this.#text = this.#text.slice(found.index + found[0].length);
        return new Uint8Array(Buffer.from(found[1]!, "base64"));
      }
      const { value, done } = await this.#from.read();
      if (done) throw new Error(`sasl-sample-client has ended: ${this.#text}`);
      this.#text += fromUtf8(value);
    }
  }

  async close(): Promise<void> {
    await this.#to.close();
    await this.#from.cancel();
    await this.#process.status;
  }
}

/** Lets Cyrus' client talk to the server. @returns How it ended. */
async function talk(client: OriginalClient, user: string): Promise<{ steps: number }> {
  const cyrus = new CyrusClient(user);
  try {
    await begin(client);
    await cyrus.hear(utf8("GSSAPI"));
    // The program puts the mechanism's name before its first message.
    let message = (await cyrus.message()).slice("GSSAPI\0".length);
    let answer = await say(client, Status.INITIATE, message);
    let steps = 1;
    for (; answer.status === Status.CHALLENGE; steps++) {
      await cyrus.hear(answer.msg);
      message = await cyrus.message();
      answer = await say(client, Status.CHALLENGE_RESP, message);
    }
    assert.equal(answer.status, Status.SUCC);
    return { steps };
  } finally {
    await cyrus.close();
  }
}

Deno.test(
  "Thrift login: the library of the C++ client, for its own user and no other",
  needs("kerberos", "sasl"),
  async () => {
    await withCentre(async (_centre, kerberos) => {
      await withServer("required", kerberos, async ({ dial, audited }) => {
        const client = await dial("RDSN");
        assert.deepEqual(await talk(client, "app"), { steps: 3 });
        assert.match(await whoIs(client), /^app /);
        await assert.rejects(talk(await dial("RDSN"), "root"), /closed/);
        assert.match(audited.join(), /"app@TEST.PEGASUS" requested the identity "root"/);
      });
    });
  },
);

Deno.test("Thrift login: without authentication a client is told to go on", async () => {
  for (const auth of ["off", "optional"] as const) {
    await withServer(auth, undefined, async ({ dial }) => {
      const client = await dial();
      assert.equal((await say(client, Status.LIST_MECHANISMS)).status, Status.AUTH_DISABLE);
      assert.match(await whoIs(client), /^ 127\.0\.0\.1:\d+$/);
    });
  }
});

Deno.test(
  "Thrift login: tickets, TLS and permissions work while the meta server is down",
  needs("kerberos"),
  async () => {
    await serveThroughOutage({
      // Longer than every lease and the config sync interval, and than a ticket.
      holdMs: 15_000,
      pauseMs: 200,
      withThrift: true,
      // A busy machine must not cause a failover.
      settings: { "grace": "6s", "degraded-servers": "off" },
      begin: (cluster) => cluster.kill("m1"),
      end: (cluster) => cluster.start("m1"),
    });
  },
);
