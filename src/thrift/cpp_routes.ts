// Routes as every C++ client of Apache Pegasus reads them. Those released, up to 2.5.0, take addresses, and cannot skip
// the host_port fields that newer ones need: an unknown field of a struct's type ends for them at its first zero. So
// partitions are written twice. The last one of the first list has a host_port that is none, seven zeros: four of them
// end field, partition, response and message for who does not know it; who does goes on to the second list, which
// replaces the first. docs/internals/clients.md, "Routes of Apache Pegasus".

import { unpacked } from "./addresses.ts";
import { type ThriftWriter, Type } from "./binary.ts";
import type { StructKind } from "./fields.ts";

/** Ids of the host_port fields of a partition. */
const HOST_PRIMARY = 9;
const HOST_SECONDARIES = 10;
const HOST_LAST_DROPS = 11;
/** Type of a host_port that names a host; 0 = it is none. */
const HOST = 1;

/** What a partition says of servers; packed addresses, 0n = none. */
interface Servers {
  readonly primary: bigint;
  readonly secondaries: readonly bigint[];
  readonly lastDrops: readonly bigint[];
}

/** Writes the field of a response that has the partitions, its last one. */
export function writeCppPartitions<T extends Servers>(
  to: ThriftWriter,
  field: number,
  kind: StructKind<T>,
  partitions: readonly T[],
): void {
  const write = (more: (partition: T, index: number) => void) => {
    to.field(Type.LIST, field);
    to.list(Type.STRUCT, partitions.length);
    for (const [index, partition] of partitions.entries()) {
      kind.writeFields(to, partition);
      more(partition, index);
      to.stop();
    }
  };
  write((_partition, index) => {
    if (index < partitions.length - 1) return;
    to.field(Type.STRUCT, HOST_PRIMARY);
    writeHost(to, 0n);
  });
  write(({ primary, secondaries, lastDrops }) => {
    to.field(Type.STRUCT, HOST_PRIMARY);
    writeHost(to, primary);
    writeHosts(to, HOST_SECONDARIES, secondaries);
    writeHosts(to, HOST_LAST_DROPS, lastDrops);
  });
}

function writeHosts(to: ThriftWriter, field: number, servers: readonly bigint[]): void {
  to.field(Type.LIST, field);
  to.list(Type.STRUCT, servers.length);
  for (const server of servers) writeHost(to, server);
}

/** Clients look numbers up as they do names. */
function writeHost(to: ThriftWriter, packed: bigint): void {
  const [host, port] = packed === 0n ? ["", "0"] : unpacked(packed).split(":");
  to.text(host!);
  to.i16(Number(port));
  to.u8(packed === 0n ? 0 : HOST);
}
