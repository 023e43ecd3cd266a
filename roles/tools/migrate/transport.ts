// A TCP or TLS byte stream.

import { once } from "node:events";
import net from "node:net";
import { startTls } from "../../../src/runtime/tls_connect.ts";
import { unlessAborted } from "../../../src/base/async.ts";

const READ_BYTES = 64 * 1024;

/** PEM texts. */
export interface TlsOptions {
  readonly ca: string | undefined;
  readonly cert: string | undefined;
  readonly key: string | undefined;
}

export interface Transport {
  /** Returns an array that does not change afterwards, or `null` at the end of the stream. */
  read(): Promise<Uint8Array | null>;
  write(bytes: Uint8Array): Promise<void>;
  close(): void;
}

/** Deno.startTls has no client certificates, and refuses the self-signed ones of `openssl req -x509`, so those use node:tls. */
export function connect(
  host: string,
  port: number,
  options: TlsOptions | undefined,
  signal: AbortSignal,
): Promise<Transport> {
  const hasIdentity = options?.cert !== undefined;
  const first = hasIdentity
    ? openNodeTls(host, port, { ...options, ca: undefined }, signal)
    : openNative(host, port, options, signal);
  // In node:tls a given CA replaces the public ones, so it gets an attempt of its own.
  return options?.ca === undefined
    ? first
    : first.catch(() => openNodeTls(host, port, options, signal));
}

async function openNative(
  hostname: string,
  port: number,
  options: TlsOptions | undefined,
  signal: AbortSignal,
): Promise<Transport> {
  const tcp = await Deno.connect({ hostname, port, signal });
  tcp.setNoDelay(true);
  const secure = options &&
    await Deno.startTls(tcp, { hostname, caCerts: options.ca ? [options.ca] : [] });
  if (secure !== undefined) {
    await unlessAborted(secure.handshake(), signal, 0, () => signal.reason).catch((error) => {
      secure.close();
      throw error;
    });
  }
  const conn = secure ?? tcp;
  const buffer = new Uint8Array(READ_BYTES);
  return {
    read: async () => {
      const count = await conn.read(buffer);
      return count === null ? null : buffer.slice(0, count);
    },
    write: async (bytes) => {
      for (let at = 0; at < bytes.length;) at += await conn.write(bytes.subarray(at));
    },
    close: () => conn.close(),
  };
}

async function openNodeTls(
  host: string,
  port: number,
  { ca, cert, key }: TlsOptions,
  signal: AbortSignal,
): Promise<Transport> {
  // The next read or write reports the error.
  const tcp = net.connect({ host, port }).on("error", () => {});
  await once(tcp, "connect", { signal }).catch((error) => {
    tcp.destroy();
    throw error;
  });
  const name = net.isIP(host) === 0 && { servername: host };
  const socket = startTls(tcp, { host, cert, key, ...name, ca });
  if (socket === undefined) throw tcp.errored;
  socket.on("error", () => {});
  await once(socket, "secureConnect", { signal }).catch((error) => {
    socket.destroy();
    throw error;
  });
  socket.setNoDelay(true);
  const chunks = socket[Symbol.asyncIterator]();
  return {
    read: async () => {
      const { done, value } = await chunks.next();
      return done ? null : new Uint8Array(value);
    },
    write: (bytes) =>
      new Promise((resolve, reject) =>
        socket.write(bytes, (error) => error ? reject(error) : resolve())
      ),
    close: () => void socket.destroy(),
  };
}
