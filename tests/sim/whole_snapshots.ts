// File snapshots of the simulated engine. Its rows become a few real files of the simulated disk, each named after its checksum,
// so that the production code transfers, keeps and verifies them. Like SST files, those without changes keep their names.

import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { crc32 } from "../../src/base/crc.ts";
import type { Files } from "../../src/base/files.ts";
import type { SnapshotFile } from "../../src/schema/messages/replica_rpc.ts";
import { type BodyOp, encodeBody, opsOf } from "../../src/schema/mutation_body.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";
import type { FileFormat } from "../../storage/engine/engine.ts";
import type { WholeDisk } from "./whole_disk.ts";

const TABLES = 2;

/** Files without rows that make a copy long. */
export function paddingFiles(bytes: number): [name: string, content: Uint8Array][] {
  return (bytes === 0 ? [] : [1, 2, 3, 4]).map((fill) => {
    const content = new Uint8Array(bytes / 4).fill(fill);
    return [`${crc32(content)}.ldb`, content];
  });
}

/** @param wait Waits for the disk. */
export function wholeSnapshots(
  disk: WholeDisk,
  files: Files,
  wait: () => Promise<void>,
  hit: (name: string) => void,
  paddingBytes = 0,
): Partial<FileFormat> & { files(from: string, to: string): SnapshotFile[] } {
  const write = (dir: string, name: string, bytes: Uint8Array): SnapshotFile => {
    const file = files.open(`${dir}/${name}`, "createNew");
    try {
      file.write(bytes, 0);
    } finally {
      file.close();
    }
    return { name, bytes: bytes.length, isTable: name !== "CURRENT" };
  };
  return {
    files(from, to) {
      const groups = Map.groupBy(disk.engine(from).content, ({ key }) => crc32(key) % TABLES);
      const tables = [...groups.values()].map((rows) => encodeBody([], rows))
        .map((bytes) => write(to, `${crc32(bytes)}.ldb`, bytes));
      const padding = paddingFiles(paddingBytes).map(([name, bytes]) => write(to, name, bytes));
      return [...padding, ...tables, write(to, "CURRENT", utf8(JSON.stringify(tables)))];
    },
    read: async (path, offset, length) => files.readFile(path).slice(offset, offset + length),
    corruptionOf: async (path) =>
      path.endsWith(`/${crc32(files.readFile(path))}.ldb`) ? undefined : "wrong checksum",
    async install(from, to) {
      await wait();
      const batch = new WriteBatch();
      for (const { name } of JSON.parse(fromUtf8(files.readFile(`${from}/CURRENT`)))) {
        batch.addEncoded(opsOf(files.readFile(`${from}/${name}`)));
      }
      const rows = Array.from(
        batch,
        ({ key, value }): BodyOp => ({ key: key.slice(), value: value!.slice() }),
      );
      disk.engine(to).wrote(rows, false);
      disk.engine(to).flushed(1);
      hit("learn.files");
    },
  };
}
