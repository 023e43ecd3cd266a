// Certificates that change while connections stand and new ones come: over real sockets, with real certificates.

import assert from "node:assert/strict";
import type { AddressInfo } from "node:net";
import tls from "node:tls";
import { makeAuthority, makeCertificate } from "../../roles/tools/onebox/certificates.ts";
import { readRevocations } from "../../roles/process/revocations.ts";
import { Err, type StoreError } from "../../src/base/errors.ts";
import { loadedBook } from "../support/access_book.ts";
import type { TlsMaterial } from "../../src/rpc/identity/certificates.ts";
import {
  acceptSecurity,
  clientDialSecurity,
  type DialSecurity,
  OPEN,
} from "../../src/rpc/identity/security.ts";
import { TlsBook } from "../../src/rpc/identity/tls_book.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { TcpRpcServer } from "../../src/rpc/rpc_server.ts";
import { dial, listen, type Wire } from "../../src/rpc/tcp_transport.ts";
import { defineRpc } from "../../src/schema/messages/rpc.ts";
import { revoke } from "../support/revocation_list.ts";
import { CLIENT, optionsOf, SERVER } from "../unit/rpc/fixture.ts";
import { waitFor } from "../support/wait.ts";
import { needs } from "../support/requirements.ts";

const Ask = defineRpc({
  code: 60_020,
  name: "test_ask",
  access: "user",
  request: {},
  response: {},
});

interface Maker {
  readonly dir: string;
  /** The authority's certificate. */
  readonly ca: string;
  make(name: string, isServer?: boolean): Promise<TlsMaterial>;
}

async function authority(dir: string): Promise<Maker> {
  const read = Deno.readTextFileSync;
  const ca = read(await makeAuthority(dir));
  const make = async (name: string, isServer = false) => {
    const { cert, key } = await makeCertificate(dir, name, isServer);
    return { cert: read(cert), key: read(key), ca };
  };
  return { dir, ca, make };
}

async function withDir(story: (dir: string) => Promise<void>): Promise<void> {
  const dir = Deno.makeTempDirSync({ prefix: "renewal-" });
  try {
    await story(dir);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

interface Served {
  readonly address: string;
  /** Ends of clients stay until the story is over. */
  client(security: DialSecurity): TcpRpcClient;
  codeOf(client: TcpRpcClient): Promise<number>;
  readonly refused: string[];
}

async function withServer(book: TlsBook, story: (served: Served) => Promise<void>): Promise<void> {
  const refused: string[] = [];
  const security = { ...OPEN, auth: "required" as const };
  const server = new TcpRpcServer({
    ...optionsOf(SERVER),
    accept: acceptSecurity(security, loadedBook(), book),
    audit: { ended() {}, refused: (_peer, reason) => refused.push(reason) },
  });
  server.handle(Ask, (_request, call) => call.reply({}));
  const address = await server.listen("127.0.0.1:0");
  const clients: TcpRpcClient[] = [];
  const client = (dial: DialSecurity) => {
    const made = new TcpRpcClient({ ...optionsOf(CLIENT), dial });
    clients.push(made);
    return made;
  };
  const codeOf = (from: TcpRpcClient) =>
    from.call(address, Ask, {}, 20_000).then(() => Err.OK as number, (error) => {
      return (error as StoreError).code;
    });
  try {
    await story({ address, client, codeOf, refused });
  } finally {
    for (const made of clients) await made.close();
    await server.close(0);
  }
}

function sizeOf(path: string): number {
  try {
    return Deno.statSync(path).size;
  } catch {
    return 0;
  }
}

/** The number of the certificate that a server shows to a newcomer. */
function shownAt(address: string, ca: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const port = Number(address.split(":")[1]);
    const socket = tls.connect({ port, host: "127.0.0.1", ca: [ca] }, () => {
      resolve(socket.getPeerCertificate().serialNumber);
      socket.destroy();
    });
    socket.on("error", reject);
  });
}

Deno.test(
  "renewal: no client is refused while certificates change, and connections stay",
  needs("openssl"),
  async () => {
    await withDir(async (dir) => {
      const { ca, make } = await authority(dir);
      const materials = [await make("pegasus-server", true), await make("pegasus-server", true)];
      const ada = clientDialSecurity(undefined, await make("ada"));
      const book = new TlsBook(materials[0]!);
      await withServer(book, async ({ address, client, codeOf, refused }) => {
        const standing = client(ada);
        assert.equal(await codeOf(standing), Err.OK);
        const before = await shownAt(address, ca);
        let lost = 0;
        standing.onPeer = () => lost++;
        let changes = 0;
        let isOver = false;
        const change = async () => {
          while (!isOver) {
            book.update(materials[++changes % 2]!);
            await new Promise((resolve) => setTimeout(resolve, 1));
          }
        };
        const changing = change();
        const newcomers = async () => {
          for (let i = 0; i < 25; i++) assert.equal(await codeOf(client(ada)), Err.OK);
        };
        await Promise.all([newcomers(), newcomers(), newcomers(), newcomers()]);
        isOver = true;
        await changing;
        assert.ok(changes > 10, `${changes} changes`);
        book.update(materials[1]!);
        assert.notEqual(await shownAt(address, ca), before);
        assert.equal(await codeOf(standing), Err.OK);
        assert.deepEqual([lost, refused], [0, []]);
      });
    });
  },
);

Deno.test(
  "renewal: an authority is changed by way of a file that has both",
  needs("openssl"),
  async () => {
    await withDir(async (dir) => {
      const [old, next] = [await authority(`${dir}/old`), await authority(`${dir}/next`)];
      const both = old.ca + next.ca;
      const own = await old.make("pegasus-server", true);
      const renewed = { ...await next.make("pegasus-server", true), ca: both };
      const [ada, eve] = [await old.make("ada"), await next.make("eve")];
      const book = new TlsBook(own);
      await withServer(book, async ({ client, codeOf }) => {
        const come = (who: TlsMaterial) =>
          codeOf(client(clientDialSecurity(undefined, { ...who, ca: both })));
        assert.deepEqual([await come(ada), await come(eve)], [Err.OK, Err.UNAUTHENTICATED]);
        book.update({ ...own, ca: both });
        assert.deepEqual([await come(ada), await come(eve)], [Err.OK, Err.OK]);
        book.update(renewed);
        assert.deepEqual([await come(ada), await come(eve)], [Err.OK, Err.OK]);
        book.update({ ...renewed, ca: next.ca });
        assert.deepEqual([await come(ada), await come(eve)], [Err.UNAUTHENTICATED, Err.OK]);
      });
    });
  },
);

Deno.test(
  "renewal: a resumed session does not bring back what counts no more",
  needs("openssl"),
  async () => {
    await withDir(async (dir) => {
      const [old, next] = [await authority(`${dir}/old`), await authority(`${dir}/next`)];
      const own = await old.make("pegasus-server", true);
      await old.make("ada");
      const book = new TlsBook({ ...own, revoked: new Set() });
      const wires: Wire[] = [];
      const listening = await listen("127.0.0.1:0", (wire) => wires.push(wire), {
        book,
        asks: true,
        refused() {},
      });
      // Our own clients resume nothing; those of others do.
      const come = async (session: string) => {
        const files = ["-CAfile", "ca.pem", "-cert", "ada.pem", "-key", "ada.key"];
        const child = new Deno.Command("openssl", {
          args: ["s_client", "-connect", listening.address, ...files, session, "session.pem"],
          cwd: old.dir,
          stdin: "piped",
          stdout: "piped",
          stderr: "null",
        }).spawn();
        const count = wires.length;
        await waitFor("the next connection", () => wires.length > count);
        const wire = wires.at(-1)!;
        wire.open({ onData() {}, onClose() {} });
        // The ticket comes behind the handshake, with the first bytes.
        wire.write(new TextEncoder().encode("hello\n"), () => {});
        await waitFor("the ticket", () => sizeOf(`${old.dir}/session.pem`) > 0);
        wire.end();
        await child.stdin.close().catch(() => {});
        const said = new TextDecoder().decode((await child.output()).stdout);
        return { ...wire.certified, isReused: said.includes("Reused, ") };
      };
      try {
        const { isReused, name } = await come("-sess_out");
        assert.deepEqual([isReused, name], [false, "ada"]);
        const again = await come("-sess_in");
        assert.deepEqual([again.isReused, again.name, again.isRevoked], [true, "ada", false]);
        const list = await revoke(old.dir, [`${old.dir}/ada.pem`]);
        const { keys } = await readRevocations(list, old.ca);
        book.update({ ...own, revoked: keys });
        const revoked = await come("-sess_in");
        assert.deepEqual([revoked.isReused, revoked.isRevoked], [true, true]);
        book.update({ ...own, ca: next.ca });
        const stranger = await come("-sess_in");
        assert.deepEqual([stranger.isReused, stranger.name], [true, undefined]);
      } finally {
        await listening.close();
      }
    });
  },
);

Deno.test(
  "revocation: who shows a revoked certificate goes, and does not come back",
  needs("openssl"),
  async () => {
    await withDir(async (dir) => {
      const { ca, make } = await authority(dir);
      const own = { ...await make("pegasus-server", true), revoked: new Set<string>() };
      const [ada, eve] = [await make("ada"), await make("eve")];
      const book = new TlsBook(own);
      await withServer(book, async ({ address, client, codeOf, refused }) => {
        const [first, second] = [ada, eve].map((who) => client(clientDialSecurity(undefined, who)));
        assert.deepEqual([await codeOf(first!), await codeOf(second!)], [Err.OK, Err.OK]);
        const lost: string[] = [];
        first!.onPeer = (_address, event) => lost.push(`ada ${event}`);
        second!.onPeer = (_address, event) => lost.push(`eve ${event}`);
        const { keys } = await readRevocations(await revoke(dir, [`${dir}/ada.pem`]), ca);
        book.update({ ...own, revoked: keys });
        await waitFor("ada is cut off", () => lost.length > 0);
        assert.equal(await codeOf(first!), Err.UNAUTHENTICATED);
        assert.equal(await codeOf(second!), Err.OK);
        assert.ok(!lost.some((event) => event.startsWith("eve")), String(lost));
        assert.match(refused.join(), /The certificate of "ada" was revoked/);
        // Nor with a password beside it.
        const both = clientDialSecurity({ user: "ada", password: "of ada" }, ada);
        assert.equal(await codeOf(client(both)), Err.UNAUTHENTICATED);
        // No peer talks to a server whose certificate was revoked.
        const all = await readRevocations(await revoke(dir, [`${dir}/pegasus-server.pem`]), ca);
        const reason = await new Promise<string>((resolve) => {
          const careful = new TlsBook({ cert: "", key: "", ca, revoked: all.keys });
          dial(address, () => resolve("connected"), resolve, careful);
        });
        assert.match(reason, /was revoked/);
      });
    });
  },
);

Deno.test(
  "A client hears when the certificate of a server has ended",
  needs("openssl"),
  async () => {
    await withDir(async (dir) => {
      const ca = Deno.readTextFileSync(await makeAuthority(dir));
      const files = await makeCertificate(dir, "db1", true, -1);
      const [cert, key] = [files.cert, files.key].map((path) => Deno.readTextFileSync(path));
      const server = tls.createServer({ cert, key }, (socket) => socket.on("error", () => {}));
      await new Promise<void>((listening) => server.listen(0, "127.0.0.1", listening));
      const { port } = server.address() as AddressInfo;
      const reason = await new Promise<string>((failed) => {
        const book = new TlsBook({ cert: "", key: "", ca });
        dial(`127.0.0.1:${port}`, () => failed("connected"), failed, book);
      });
      assert.match(reason, /^The server's certificate, "db1", expired \w+ +\d+ .*: renew it$/);
      await new Promise((closed) => server.close(closed));
    });
  },
);
