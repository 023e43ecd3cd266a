// Lists of servers and partitions in a form that every C++ client of Apache Pegasus reads. Versions up to 2.5.0 use
// addresses and cannot skip the host_port fields that newer versions require: for them, an unknown field of struct type
// ends at its first zero byte. The list is therefore written twice. The last element of the first list ends with an
// empty host_port, which is seven zero bytes. An old client reads them as the ends of that field, of the enclosing
// structs and of the message. A new client continues with the second list, which replaces the first.
// docs/internals/clients.md, "Thrift routes".

import { unpacked } from "./addresses.ts";
import { type ThriftWriter, Type } from "./binary.ts";

/** Field IDs in partition_configuration. */
const HOST_PRIMARY = 9;
const HOST_SECONDARIES = 10;
const HOST_LAST_DROPS = 11;
/** The type of a host_port that names a host; 0 means that it is empty. */
const HOST = 1;

/** Which host_port fields an element has: none, only the empty one that stops old clients, or all. */
export type Hosts = "none" | "stop" | "all";

/**
 * Writes a list of structs twice. It must be the last field of its response.
 *
 * @param writeFields Writes one element without its stop byte. With "stop", the empty host_port must come last.
 */
export function writeTwice<T>(
  to: ThriftWriter,
  field: number,
  elements: readonly T[],
  writeFields: (element: T, hosts: Hosts) => void,
): void {
  for (const isSecond of [false, true]) {
    to.field(Type.LIST, field);
    to.list(Type.STRUCT, elements.length);
    for (const [index, element] of elements.entries()) {
      writeFields(element, isSecond ? "all" : index === elements.length - 1 ? "stop" : "none");
      to.stop();
    }
  }
}

/** Writes the host_port field for a packed address. */
export function writeHostField(
  to: ThriftWriter,
  field: number,
  packed: bigint,
  hosts: Hosts,
): void {
  if (hosts === "none") return;
  to.field(Type.STRUCT, field);
  writeHost(to, hosts === "all" ? packed : 0n);
}

/** The members of a partition as packed addresses; 0n means none. */
interface Members {
  readonly primary: bigint;
  readonly secondaries: readonly bigint[];
  readonly lastDrops: readonly bigint[];
}

/** Writes the host_port fields of a partition_configuration. */
export function writeMemberHosts(to: ThriftWriter, members: Members, hosts: Hosts): void {
  writeHostField(to, HOST_PRIMARY, members.primary, hosts);
  if (hosts !== "all") return;
  writeHosts(to, HOST_SECONDARIES, members.secondaries);
  writeHosts(to, HOST_LAST_DROPS, members.lastDrops);
}

function writeHosts(to: ThriftWriter, field: number, servers: readonly bigint[]): void {
  to.field(Type.LIST, field);
  to.list(Type.STRUCT, servers.length);
  for (const server of servers) writeHost(to, server);
}

/** The host is always an IP address, because tools compare the text of hosts across responses. */
function writeHost(to: ThriftWriter, packed: bigint): void {
  const [host, port] = packed === 0n ? ["", "0"] : unpacked(packed).split(":");
  to.text(host!);
  to.i16(Number(port));
  to.u8(packed === 0n ? 0 : HOST);
}
