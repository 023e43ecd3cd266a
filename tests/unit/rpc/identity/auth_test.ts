// Who gets in, over real sockets: passwords, the secret of the cluster, certificates, and what
// happens to a user who was let in when the users change.

import assert from "node:assert/strict";
import { makeAuthority, makeCertificate } from "../../../../roles/tools/onebox/certificates.ts";
import { concatBytes } from "../../../../src/base/bytes.ts";
import { Err, errorName, type StoreError } from "../../../../src/base/errors.ts";
import { FrameKind } from "../../../../src/rpc/frame.ts";
import { AccessBook } from "../../../../src/rpc/identity/access_book.ts";
import { TcpRpcClient } from "../../../../src/rpc/rpc_client.ts";
import { TcpRpcServer } from "../../../../src/rpc/rpc_server.ts";
import type { RpcTimers } from "../../../../src/rpc/options.ts";
import { encodeHello } from "../../../../src/rpc/identity/hello.ts";
import { makeVerifier, proof } from "../../../../src/rpc/identity/scram.ts";
import {
  acceptSecurity,
  clientDialSecurity,
  type DialSecurity,
  OPEN,
  type SecurityOptions,
  serverDialSecurity,
} from "../../../../src/rpc/identity/security.ts";
import type { TlsMaterial } from "../../../../src/rpc/identity/certificates.ts";
import { CLUSTER_USER, type UserRecord } from "../../../../src/schema/access.ts";
import { encode } from "../../../../src/schema/codec/codec.ts";
import { bytes } from "../../../../src/schema/codec/field.ts";
import { defineRpc } from "../../../../src/schema/messages/rpc.ts";
import {
  CLIENT,
  frameOf,
  ManualTimers,
  MemoryLog,
  optionsOf,
  SERVER,
  Stranger,
} from "../fixture.ts";
import { waitFor } from "../../../support/wait.ts";

const shape = { request: { body: bytes }, response: { body: bytes } };
const Ask = defineRpc({ code: 60_010, name: "test_ask", access: "user", ...shape });
const Change = defineRpc({ code: 60_011, name: "test_change", access: "admin", ...shape });
const Internal = defineRpc({ code: 60_012, name: "test_internal", access: "server", ...shape });
const BODY = { body: new Uint8Array([1]) };
const SECRET = "a secret of all servers";
const DAY_MS = 86_400_000;

function record(name: string, password: string, admin = false): UserRecord {
  // Few iterations: the tests are about who, not about how long.
  return { name, admin, verifier: makeVerifier(password, new Uint8Array(16), 4096), createdAt: 0 };
}

interface Setting {
  readonly address: string;
  readonly book: AccessBook;
  readonly audited: string[];
  /** Of the server and its clients. */
  readonly log: MemoryLog;
  readonly connections: () => number;
  /** Asks with these credentials. @returns The name of the error, or the user that the server saw. */
  ask(dial: DialSecurity | undefined, rpc?: typeof Ask): Promise<string>;
  /** A client that stays. */
  client(dial: DialSecurity | undefined): TcpRpcClient;
}

async function withServer(
  { isStarting = false, ...options }: Partial<SecurityOptions> & { isStarting?: boolean },
  story: (setting: Setting) => Promise<void>,
  timers?: RpcTimers,
): Promise<void> {
  const security = { ...OPEN, auth: "required" as const, clusterSecret: SECRET, ...options };
  const book = new AccessBook(security.clusterSecret);
  if (!isStarting) book.update([record("ada", "right"), record("root", "toor", true)]);
  const audited: string[] = [];
  const log = new MemoryLog();
  const server = new TcpRpcServer({
    ...optionsOf({ ...SERVER, node: "" }, {}, timers, log),
    accept: acceptSecurity(security, book),
    audit: {
      ended: ({ who, rpc, error }) => audited.push(`${who.name} ${rpc.name} ${errorName(error)}`),
      refused(peer, reason) {
        assert.notEqual(peer, "unknown:0", reason);
        audited.push(reason);
      },
    },
  });
  for (const rpc of [Ask, Change, Internal]) {
    server.handle(rpc, (_request, call) => {
      call.reply({ body: new TextEncoder().encode(call.who!.name) });
    });
  }
  const address = await server.listen("127.0.0.1:0");
  const clients: TcpRpcClient[] = [];
  const client = (dial: DialSecurity | undefined) => {
    const made = new TcpRpcClient({
      ...optionsOf(CLIENT, {}, undefined, log),
      ...(dial === undefined ? {} : { dial }),
    });
    clients.push(made);
    return made;
  };
  const ask = async (dial: DialSecurity | undefined, rpc = Ask) => {
    try {
      return new TextDecoder().decode((await client(dial).call(address, rpc, BODY, 3000)).body);
    } catch (error) {
      return errorName((error as StoreError).code);
    }
  };
  try {
    const connections = () => server.connectionCount;
    await story({ address, book, audited, log, connections, ask, client });
  } finally {
    await Promise.all(clients.map((one) => one.close()));
    await server.close(0);
  }
  const text = log.lines.concat(audited).join("\n");
  for (const word of [SECRET, "right", "toor"]) assert.ok(!text.includes(word), `${word} in a log`);
}

function password(user: string, word: string, tls?: TlsMaterial): DialSecurity {
  return clientDialSecurity({ user, password: word }, tls);
}

Deno.test("auth: a password lets its user in, and nothing else does", async () => {
  await withServer({}, async ({ ask, audited }) => {
    assert.equal(await ask(password("ada", "right")), "ada");
    assert.equal(await ask(password("ada", "wrong")), "UNAUTHENTICATED");
    assert.equal(await ask(password("ada", "")), "UNAUTHENTICATED");
    assert.equal(await ask(password("unlisted", "right")), "UNAUTHENTICATED");
    assert.equal(await ask(password("", "right")), "UNAUTHENTICATED");
    assert.equal(await ask(undefined), "UNAUTHENTICATED");
    assert.equal(audited.filter((line) => line.startsWith("Wrong user or password")).length, 3);
  });
});

Deno.test("auth: a login before the users are loaded gets a temporary error and is not audited", async () => {
  await withServer({ isStarting: true }, async ({ ask, book, audited }) => {
    assert.equal(await ask(password("ada", "right")), "CONNECT_FAILED");
    assert.equal(await ask(password(CLUSTER_USER, SECRET)), CLUSTER_USER);
    book.update([record("ada", "right")]);
    assert.equal(await ask(password("ada", "right")), "ada");
    assert.deepEqual(audited, []);
  });
});

Deno.test("auth: guessed passwords are looked at later, many at a time not at all, and the right one is let in", async () => {
  await withServer({}, async ({ address, ask, audited }) => {
    for (let i = 0; i < 3; i++) {
      assert.equal(await ask(password("ada", "wrong")), "UNAUTHENTICATED");
    }
    const isLate = (line: string) => /^Wrong user .* "ada", checked after \d+ ms$/.test(line);
    assert.equal(audited.filter(isLate).length, 0);
    assert.equal(await ask(password("ada", "guess")), "UNAUTHENTICATED");
    assert.equal(audited.filter(isLate).length, 1);
    const guesses = Array.from({ length: 12 }, () => ask(password("ada", "guess")));
    const answers = await Promise.all(guesses);
    const [busy, wrong] = ["BUSY", "UNAUTHENTICATED"].map((name) =>
      answers.filter((answer) => answer === name).length
    );
    assert.ok(busy! > 0, `${answers}`);
    assert.equal(busy! + wrong!, 12);
    assert.equal(
      audited.filter((line) => line.startsWith("Too many wrong passwords")).length,
      busy,
    );
    assert.equal(await ask(password("ada", "right")), "ada");
    // Servers have a secret that cannot be guessed.
    const others = { ...OPEN, clusterSecret: "another secret here" };
    for (let i = 0; i < 8; i++) await ask(serverDialSecurity(others));
    assert.ok(!audited.some((line) => line.includes("secret") && line.includes("checked after")));
    // A client that sends more than its proof meanwhile is heard when it is let in, or not at all.
    const stranger = await Stranger.dial(address);
    const nonce = new Uint8Array(18);
    await stranger.write(
      frameOf(FrameKind.HELLO, 0, 0, 0, encodeHello(CLIENT, { user: "ada", nonce })),
    );
    assert.equal((await stranger.read())!.kind, FrameKind.AUTH);
    const proven = frameOf(FrameKind.AUTH, 0, 0, 0, encode(proof, { proof: new Uint8Array(32) }));
    await stranger.write(concatBytes([proven, frameOf(FrameKind.REQUEST, Ask.code, 1, 1000)]));
    assert.deepEqual((await stranger.readAll()).map(({ kind }) => kind), [FrameKind.BYE]);
    stranger.close();
  });
});

Deno.test("auth: what a rank does not allow is refused before it is decoded, and kept", async () => {
  await withServer({}, async ({ ask, audited }) => {
    assert.equal(await ask(password("ada", "right"), Change), "ACL_DENY");
    assert.equal(await ask(password("root", "toor"), Change), "root");
    assert.equal(await ask(password("root", "toor"), Internal), "ACL_DENY");
    assert.equal(
      await ask(serverDialSecurity({ ...OPEN, clusterSecret: SECRET }), Internal),
      CLUSTER_USER,
    );
    assert.deepEqual(audited, [
      "ada test_change ACL_DENY",
      "root test_change OK",
      "root test_internal ACL_DENY",
    ]);
  });
});

Deno.test("auth: a server with another secret does not get in, nor does one get past an impostor", async () => {
  await withServer({}, async ({ ask }) => {
    const other = { ...OPEN, clusterSecret: "another secret here" };
    assert.equal(await ask(serverDialSecurity(other), Internal), "UNAUTHENTICATED");
  });
  // The other side lets everybody in: it proves nothing, so it is not where a password belongs.
  await withServer({ auth: "off" }, async ({ ask }) => {
    const strict = { ...OPEN, auth: "required" as const, clusterSecret: SECRET };
    assert.equal(await ask(password("ada", "right")), "UNAUTHENTICATED");
    assert.equal(await ask(serverDialSecurity(strict)), "UNAUTHENTICATED");
    assert.equal(await ask(undefined, Internal), "");
  });
});

Deno.test("auth: optional lets everybody do everything, but not with a wrong password", async () => {
  await withServer({ auth: "optional" }, async ({ ask }) => {
    assert.equal(await ask(undefined, Internal), "");
    assert.equal(await ask(password("ada", "right"), Internal), "ada");
    assert.equal(await ask(password("ada", "wrong"), Internal), "UNAUTHENTICATED");
    assert.equal(await ask(serverDialSecurity({ ...OPEN, auth: "optional" }), Internal), "");
  });
});

Deno.test("auth: connections that stand follow the users", async () => {
  await withServer({}, async ({ address, book, client }) => {
    const codeOf = (from: TcpRpcClient, rpc: typeof Ask) =>
      from.call(address, rpc, BODY, 3000).then(() => 0, (error: StoreError) => error.code);
    const [ada, root] = [client(password("ada", "right")), client(password("root", "toor"))];
    assert.equal(await codeOf(ada, Change), Err.ACL_DENY);
    assert.equal(await codeOf(root, Change), Err.OK);
    const users = [record("ada", "right", true), record("root", "toor")];
    book.update(users);
    assert.equal(await codeOf(ada, Change), Err.OK);
    assert.equal(await codeOf(root, Change), Err.ACL_DENY);
    book.update([record("root", "new")]);
    const isOut = async (from: TcpRpcClient) => await codeOf(from, Ask) === Err.UNAUTHENTICATED;
    for (const from of [ada, root]) {
      let out = false;
      for (let i = 0; i < 200 && !out; i++) out = await isOut(from);
      assert.ok(out, "still in");
    }
  });
});

Deno.test("auth: optional lets connections that stand do everything when the users change, too", async () => {
  await withServer({ auth: "optional" }, async ({ address, book, client }) => {
    const ada = client(password("ada", "right"));
    const nameOf = async () =>
      new TextDecoder().decode((await ada.call(address, Internal, BODY, 3000)).body);
    assert.equal(await nameOf(), "ada");
    const more = [record("ada", "right"), record("root", "toor", true), record("bob", "builder")];
    book.update(more);
    assert.equal(await nameOf(), "ada");
    // Who shows a password must still show the right one.
    book.update([record("root", "toor", true)]);
    const isOut = async () => {
      const code = await nameOf().then(() => Err.OK, (error: StoreError) => error.code);
      return code === Err.UNAUTHENTICATED;
    };
    let out = false;
    for (let i = 0; i < 200 && !out; i++) out = await isOut();
    assert.ok(out, "still in");
  });
});

Deno.test("auth: with TLS a certificate names the user", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "security-tls-" });
  try {
    const read = Deno.readTextFileSync;
    const ca = read(await makeAuthority(`${dir}/own`));
    const other = read(await makeAuthority(`${dir}/other`));
    const make = async (where: string, name: string, isServer = false) => {
      const files = await makeCertificate(`${dir}/${where}`, name, isServer);
      return { cert: read(files.cert), key: read(files.key), ca };
    };
    const server = await make("own", "pegasus-server", true);
    const ada = await make("own", "ada");
    const forged = await make("other", "pegasus-server", true);
    // Names with a meaning of their own.
    const cluster = await make("own", CLUSTER_USER);
    const guest = await make("own", "-");
    const none = { cert: "", key: "", ca };
    await withServer({ tls: server, isStarting: true }, async ({ ask, book }) => {
      assert.equal(await ask(clientDialSecurity(undefined, ada), Change), "CONNECT_FAILED");
      assert.equal(await ask(clientDialSecurity(undefined, server), Internal), CLUSTER_USER);
      book.update([record("ada", "right", true)]);
      assert.equal(await ask(clientDialSecurity(undefined, ada), Change), "ada");
    });
    await withServer({ tls: server, clusterSecret: "" }, async ({ ask, audited }) => {
      assert.equal(await ask(clientDialSecurity(undefined, ada)), "ada");
      assert.equal(await ask(clientDialSecurity(undefined, ada), Internal), "ACL_DENY");
      assert.equal(await ask(clientDialSecurity(undefined, server), Internal), CLUSTER_USER);
      assert.equal(await ask(password("ada", "right", none)), "ada");
      assert.equal(await ask(clientDialSecurity(undefined, none)), "UNAUTHENTICATED");
      assert.equal(await ask(clientDialSecurity(undefined, forged), Internal), "UNAUTHENTICATED");
      for (const odd of [cluster, guest]) {
        assert.equal(await ask(clientDialSecurity(undefined, odd)), "UNAUTHENTICATED");
        assert.equal(await ask(clientDialSecurity(undefined, odd), Internal), "UNAUTHENTICATED");
      }
      // The server is not the one of this authority.
      assert.equal(
        await ask(clientDialSecurity(undefined, { ...ada, ca: other })),
        "CONNECT_FAILED",
      );
      // Plain TCP meets TLS.
      assert.equal(await ask(undefined), "CONNECT_FAILED");
      await waitFor("refused TLS connections are kept", () => audited.length >= 3);
    });
    await withServer({}, async ({ ask }) => {
      assert.equal(await ask(password("ada", "right", none)), "CONNECT_FAILED");
    });
    // A user goes when the certificate ends; a server that is connected stays.
    const timers = new ManualTimers();
    await withServer({ tls: server }, async ({ address, log, connections, client }) => {
      for (const who of [ada, server]) {
        await client(clientDialSecurity(undefined, who)).call(address, Ask, BODY, 3000);
      }
      timers.jump(1);
      assert.equal(connections(), 2);
      timers.jump(3651 * DAY_MS);
      assert.equal(connections(), 1);
      await waitFor("she is told why", () => log.has('The certificate of user "ada" has expired'));
    }, timers);
    // Nothing is forbidden yet: a caller without the name of a user is a caller without a name.
    await withServer({ tls: server, auth: "optional" }, async ({ ask }) => {
      assert.equal(await ask(clientDialSecurity(undefined, ada), Internal), "ada");
      assert.equal(await ask(clientDialSecurity(undefined, cluster), Internal), "");
    });
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});

Deno.test("During a rotation both cluster secrets admit a server, and neither admits a user", async () => {
  const alternateSecret = "the next secret of the cluster";
  await withServer({ alternateSecret }, async ({ ask }) => {
    const server = (clusterSecret: string) =>
      ask(serverDialSecurity({ ...OPEN, auth: "required", clusterSecret }), Internal);
    assert.deepEqual([await server(SECRET), await server(alternateSecret)], [
      "@cluster",
      "@cluster",
    ]);
    assert.match(await server("a third secret, unknown here"), /UNAUTHENTICATED/);
    assert.match(await ask(password("root", alternateSecret)), /UNAUTHENTICATED/);
  });
});
