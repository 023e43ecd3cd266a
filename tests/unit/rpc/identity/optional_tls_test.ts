// TLS while it is being switched on: one port takes both, and a client that dials finds out what a server speaks.

import assert from "node:assert/strict";
import { makeAuthority, makeCertificate } from "../../../../roles/tools/onebox/certificates.ts";
import type { TlsMaterial } from "../../../../src/rpc/identity/certificates.ts";
import { TlsBook } from "../../../../src/rpc/identity/tls_book.ts";
import { ExactWire } from "../../../../src/rpc/exact_wire.ts";
import { dial, listen, type Listening, type Wire } from "../../../../src/rpc/tcp_transport.ts";
import { waitFor } from "../../../support/wait.ts";

const BYTES = 3_000_000;

interface Ends {
  readonly server: TlsMaterial;
  readonly ada: TlsMaterial;
  /** Trusts another authority. */
  readonly stranger: TlsMaterial;
}

async function withEnds(story: (ends: Ends) => Promise<void>): Promise<void> {
  const dir = Deno.makeTempDirSync({ prefix: "optional-tls-" });
  const read = Deno.readTextFileSync;
  try {
    const ca = read(await makeAuthority(dir));
    const other = read(await makeAuthority(`${dir}/other`));
    const make = async (name: string, isServer: boolean) => {
      const { cert, key } = await makeCertificate(dir, name, isServer);
      return { ca, cert: read(cert), key: read(key), isOptional: true };
    };
    const ada = await make("ada", false);
    const server = await make("pegasus-server", true);
    await story({ server, ada, stranger: { ...ada, ca: other } });
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

/** Sends back whatever comes. */
function echo(material: TlsMaterial | undefined, names: string[]): Promise<Listening> {
  const security = material && { book: new TlsBook(material), asks: true, refused() {} };
  return listen("127.0.0.1:0", (wire) => {
    names.push(wire.certified?.name ?? "plain");
    wire.open({
      onData: (chunk) => {
        wire.pause();
        wire.write(chunk, () => wire.resume());
      },
      onClose() {},
    });
  }, security);
}

/** Sends bytes and compares what comes back. @returns "" or why there is no connection. */
function talk(address: string, material?: TlsMaterial): Promise<string> {
  return new Promise((resolve) => {
    const opened = (wire: Wire) => {
      const sent = Uint8Array.from({ length: BYTES }, (_, i) => (i * 7 + (i >> 8)) % 251);
      let count = 0;
      wire.open({
        onData: (chunk) => {
          const wrong = chunk.findIndex((byte, i) => byte !== sent[count + i]);
          count += chunk.length;
          if (wrong < 0 && count < BYTES) return;
          resolve(wrong < 0 ? "" : `wrong byte before ${count}`);
          wire.destroy();
        },
        onClose: (reason) => resolve(`${count} bytes, then: ${reason}`),
      });
      wire.write(sent, () => {});
    };
    dial(address, opened, resolve, material && new TlsBook(material));
  });
}

Deno.test("optional TLS: one port takes encrypted and plain connections, whole", async () => {
  await withEnds(async ({ server, ada, stranger }) => {
    const names: string[] = [];
    const listening = await echo(server, names);
    // A client that says nothing holds no other up.
    const silent = await Deno.connect({ port: Number(listening.address.split(":")[1]) });
    try {
      assert.equal(await talk(listening.address), "");
      assert.equal(await talk(listening.address, ada), "");
      assert.equal(await talk(listening.address, { ...ada, isOptional: false }), "");
      assert.deepEqual(names, ["plain", "ada", "ada"]);
      // It speaks TLS, and is not who it should be: no reason to talk to it without.
      assert.match(await talk(listening.address, stranger), /certificate/);
      await assert.rejects(ExactWire.dial(listening.address, new TlsBook(stranger)), /certificate/);
      (await ExactWire.dial(listening.address, new TlsBook(ada))).destroy();
      await waitFor("the server has seen it, too", () => names.length === 4);
    } finally {
      silent.close();
      await listening.close();
    }
  });
});

Deno.test("ExactWire does not wait for ever for a TLS handshake", async () => {
  await withEnds(async ({ ada }) => {
    // No program accepts: the system does, as for a process that stands still.
    using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    const address = `127.0.0.1:${listener.addr.port}`;
    await assert.rejects(
      ExactWire.dial(address, new TlsBook(ada), 50),
      /No TLS handshake within 50/,
    );
  });
});

Deno.test("optional TLS: a server that has none yet is talked to without", async () => {
  await withEnds(async ({ ada }) => {
    const names: string[] = [];
    // As our servers do: a peer that speaks another language is left.
    const listening = await listen("127.0.0.1:0", (wire) => {
      wire.open({
        onData: (chunk) => {
          if (chunk[0] === 0x16) return wire.destroy();
          names.push("plain");
          wire.write(chunk, () => {});
        },
        onClose() {},
      });
    });
    try {
      const said = await new Promise<string>((resolve) => {
        dial(
          listening.address,
          (wire) => {
            wire.open({ onData: (chunk) => resolve(String(chunk)), onClose: resolve });
            wire.write(new Uint8Array([1, 2]), () => {});
          },
          resolve,
          new TlsBook(ada),
        );
      });
      assert.equal(said, "1,2");
      (await ExactWire.dial(listening.address, new TlsBook(ada))).destroy();
      const strict = await talk(listening.address, { ...ada, isOptional: false });
      assert.match(strict, /disconnected|closed/);
      assert.deepEqual(names, ["plain"]);
    } finally {
      await listening.close();
    }
  });
});

Deno.test("A handshake that succeeds after its timeout has fired counts as failed", () =>
  withEnds(async ({ server, ada }) => {
    const listening = await echo(server, []);
    const { connectTls } = Deno;
    // As after a stall of the process, the timer runs between the end of the handshake and its continuation.
    Deno.connectTls = async (options) => {
      const conn = await connectTls(options);
      await conn.handshake();
      return Object.assign(conn, { handshake: () => new Promise((done) => setTimeout(done, 20)) });
    };
    try {
      await assert.rejects(ExactWire.dial(listening.address, new TlsBook(ada), 1), /within 1 ms/);
    } finally {
      Deno.connectTls = connectTls;
      await listening.close();
    }
  }));

Deno.test("A failed handshake is reported, and an abandoned one is not", () =>
  withEnds(async ({ server }) => {
    const reasons: string[] = [];
    const book = new TlsBook({ ...server, isOptional: false });
    const refused = (_remote: string, reason: string) => reasons.push(reason);
    const listening = await listen("127.0.0.1:0", () => {}, { book, asks: true, refused });
    const port = Number(listening.address.split(":")[1]);
    for (
      const first of [[], [0x16, 3, 1, 2, 0, 1], [...new TextEncoder().encode("GET / HTTP/1.1")]]
    ) {
      using conn = await Deno.connect({ hostname: "127.0.0.1", port });
      await conn.write(Uint8Array.from(first));
      await conn.closeWrite();
      while (await conn.read(new Uint8Array(100)).catch(() => null) !== null);
    }
    await waitFor(() => reasons.length > 0);
    await listening.close();
    assert.equal(reasons.length, 1, reasons.join());
  }));
