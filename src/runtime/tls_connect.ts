// Outgoing TLS connections of node:tls. Deno 2.9 never frees a TLS socket whose TCP connection was not established (22 kB for
// each refused, unresolvable or cancelled attempt), so the TLS socket is created only after the TCP socket has connected.

import net from "node:net";
import tls from "node:tls";

/** `host` or `servername` is the name that the server's certificate must contain. */
export type TlsOptions = tls.ConnectionOptions & { readonly host: string };

/**
 * Starts the handshake on a connected socket, which the result owns from then on.
 *
 * @returns `undefined` if the options are invalid. The socket then reports that as its error.
 */
export function startTls(
  socket: net.Socket,
  options: TlsOptions,
): tls.TLSSocket | undefined {
  try {
    // Node.js sends no server name (SNI) by default. An IP address must not be sent as one.
    const name = net.isIP(options.host) === 0 ? { servername: options.host } : {};
    return tls.connect({ ...name, ...options, socket });
  } catch (error) {
    socket.destroy(error as Error);
    return undefined;
  }
}
