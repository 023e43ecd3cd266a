// The RPC listener of a meta server or a proxy, with what both put in front of it: authentication, the audit, request metrics,
// and the protocol of Apache Pegasus.

import { callbackOf } from "../../src/observe/logger.ts";
import { acceptSecurity } from "../../src/rpc/identity/security.ts";
import { TcpRpcServer } from "../../src/rpc/rpc_server.ts";
import { openKerberos } from "../process/kerberos.ts";
import { callAudit } from "./audit.ts";
import { RequestMetrics } from "./request_metrics.ts";
import type { ServerProcess } from "./server_process.ts";
import { ThriftSide } from "./thrift.ts";

/** A server that does not listen yet. */
export interface Listener {
  readonly server: TcpRpcServer;
  /** Sets the address that clients of Apache Pegasus are told, once it is known. */
  readonly named: (address: string) => void;
}

/** @param nodes The replica servers that responses will name. @throws {Error} If the keytab cannot be used. */
export async function openListener(
  { settings, log, lifecycle, http, metrics, security, book, certificates, audit }: ServerProcess,
  identity: { readonly cluster: string; readonly node: string; readonly role: string },
  nodes: () => Iterable<string>,
): Promise<Listener> {
  const tickets = await openKerberos(security);
  // The library of Kerberos was the last thing for which these roles need native code.
  Deno.permissions.revokeSync({ name: "ffi" });
  const { requests } = metrics.live;
  const server = new TcpRpcServer({
    settings: settings.rpc,
    log: callbackOf(log.logger(`${identity.role}.rpc`)),
    identity,
    observer: new RequestMetrics(requests),
    accept: acceptSecurity(security, book, certificates?.book, tickets),
    audit: callAudit(audit),
  });
  metrics.onScrape(() => requests.connections.child().set(server.connectionCount));
  if (!settings.process.thrift) return { server, named: () => {} };
  const logger = log.logger(identity.role);
  const side = new ThriftSide({ logger, httpPort: http?.port ?? 0, expected: nodes });
  server.fronts.push(...side.fronts);
  lifecycle.onStop("server addresses", () => side.close());
  return { server, named: (address) => void (side.server = address) };
}
