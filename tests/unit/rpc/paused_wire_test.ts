// What a peer sends while it is not read waits in the kernel, over TCP as over TLS, at both kinds of ports; and comes
// whole and in order afterwards.

import assert from "node:assert/strict";
import { FRONT_LIMITS } from "../../../roles/server/http/front.ts";
import { Router } from "../../../roles/server/http/route.ts";
import { serveHttp } from "../../../roles/server/http/server.ts";
import { makeAuthority, makeCertificate } from "../../../roles/tools/onebox/certificates.ts";
import { SILENT } from "../../../src/observe/logger.ts";
import { TlsBook } from "../../../src/rpc/identity/tls_book.ts";
import { listenCheaply } from "../../../src/rpc/serving/deno_sockets.ts";
import { listen, type Wire } from "../../../src/rpc/tcp_transport.ts";
import { waitFor } from "../../support/wait.ts";

/** More than the kernel and a TLS library hold for one connection. */
const FLOOD_BYTES = 64_000_000;
/** A write that takes longer waits for the other end. */
const STALLED_MS = 1000;

/** Bytes of a stream in which every word is its own number: a piece that is missing, twice or elsewhere shows. */
function numbered(from: number, length: number): Uint8Array<ArrayBuffer> {
  const first = Math.floor(from / 4);
  const words = Uint32Array.from({ length: Math.ceil(length / 4) + 1 }, (_, i) => first + i);
  return new Uint8Array(words.buffer, from % 4, length);
}

/** Connects as a stranger does. */
async function connect(port: number, authority: string | undefined): Promise<Deno.Conn> {
  const to = { hostname: "127.0.0.1", port };
  if (authority === undefined) return await Deno.connect(to);
  return await Deno.connectTls({ ...to, caCerts: [authority] });
}

/** Writes until the other end takes no more. @returns Bytes that were taken, and the write that waits. */
async function flood(
  peer: Deno.Conn,
  next: (from: number) => Uint8Array,
): Promise<{ taken: number; waiting: Promise<number> }> {
  let taken = 0;
  while (taken < FLOOD_BYTES) {
    const waiting = peer.write(next(taken));
    let timer: ReturnType<typeof setTimeout> | undefined;
    const stalled = new Promise<undefined>((done) =>
      timer = setTimeout(() => done(undefined), STALLED_MS)
    );
    const count = await Promise.race([waiting, stalled]);
    clearTimeout(timer);
    if (count === undefined) return { taken, waiting };
    taken += count;
  }
  throw assert.fail(`${taken} bytes were taken from a peer that is not listened to`);
}

const dir = Deno.makeTempDirSync({ prefix: "pegasus_paused_" });
globalThis.addEventListener("unload", () => Deno.removeSync(dir, { recursive: true }));

async function material(): Promise<{ authority: string; book: TlsBook }> {
  const ca = Deno.readTextFileSync(await makeAuthority(dir));
  const { cert, key } = await makeCertificate(dir, "server", true);
  const [certText, keyText] = [cert, key].map((path) => Deno.readTextFileSync(path));
  return { authority: ca, book: new TlsBook({ cert: certText!, key: keyText!, ca: "" }) };
}

for (const kind of ["TCP", "TLS", "Deno's own TCP"]) {
  Deno.test(`a paused ${kind} wire lets what comes wait, and delivers it afterwards`, async () => {
    const { authority, book } = kind === "TLS" ? await material() : {};
    const security = book && { book, asks: false, refused() {} };
    const wires: Wire[] = [];
    const listenSo = kind.startsWith("Deno") ? listenCheaply : listen;
    const listening = await listenSo("127.0.0.1:0", (wire) => wires.push(wire), security);
    const peer = await connect(Number(listening.address.split(":")[1]), authority);
    // Before anybody has opened it.
    const first = await flood(peer, (from) => numbered(from, 65536));
    let arrived = 0;
    const wire = await waitFor("the connection", () => wires[0]);
    wire.open({
      onData: (chunk) => {
        const expected = numbered(arrived, chunk.length);
        assert.ok(chunk.every((byte, i) => byte === expected[i]), `Others came after ${arrived}`);
        arrived += chunk.length;
      },
      onClose: () => {},
    });
    let sent = first.taken + await first.waiting;
    await waitFor("everything that was sent before", () => arrived === sent);
    wire.pause();
    const second = await flood(peer, (from) => numbered(sent + from, 65536));
    // It was on its way when the wire was paused.
    assert.ok(
      arrived - sent <= 1_000_000,
      `${arrived - sent} bytes were delivered by a paused wire`,
    );
    wire.resume();
    sent += second.taken + await second.waiting;
    await waitFor("everything that was sent meanwhile", () => arrived === sent);
    peer.close();
    wire.destroy();
    await listening.close();
  });
}

for (const kind of ["TCP", "TLS"]) {
  Deno.test(`HTTP over ${kind} takes no more requests of a client that reads no answer`, async () => {
    const { authority, book } = kind === "TLS" ? await material() : {};
    const router = new Router();
    router.add({ "/big": { access: "everybody", brief: "" } }, {
      "/big": () => ({ body: "x".repeat(3_000_000) }),
    });
    const http = await serveHttp("127.0.0.1:0", router, SILENT, book, FRONT_LIMITS);
    const peer = await connect(http.port, authority);
    const requests = new TextEncoder().encode("GET /big HTTP/1.1\r\nHost: a\r\n\r\n".repeat(1000));
    const { waiting } = await flood(peer, () => requests);
    // The stalled write may still complete before the connection is closed. A later one must then fail.
    const cut = assert.rejects(async () => {
      let bytes = await waiting;
      while (bytes < FLOOD_BYTES) bytes += await peer.write(requests);
    });
    await http.close();
    await cut;
    peer.close();
  });
}
