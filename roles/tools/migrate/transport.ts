// A TCP or TLS byte stream. TLS uses node:tls, because Deno.startTls has no client certificates, and refuses the self-signed
// certificates that `openssl req -x509` creates.

import { once } from "node:events";
import { isIP } from "node:net";
import tls from "node:tls";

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

export async function connectTcp(
  hostname: string,
  port: number,
  signal: AbortSignal,
): Promise<Transport> {
  const conn = await Deno.connect({ hostname, port, signal });
  conn.setNoDelay(true);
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

/** A given CA replaces the public ones, whose list needs the `sys` permission, so they get an attempt of their own. */
export function connectTls(
  host: string,
  port: number,
  options: TlsOptions,
  signal: AbortSignal,
): Promise<Transport> {
  return openTls(host, port, options, signal).catch((error) => {
    if (options.ca === undefined || signal.aborted) throw error;
    return openTls(host, port, { ...options, ca: undefined }, signal).catch(() =>
      Promise.reject(error)
    );
  });
}

async function openTls(
  host: string,
  port: number,
  { ca, cert, key }: TlsOptions,
  signal: AbortSignal,
): Promise<Transport> {
  const socket = tls.connect({
    host,
    port,
    cert,
    key,
    ...isIP(host) === 0 && { servername: host },
    ca,
  });
  // The next read or write reports the error.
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
