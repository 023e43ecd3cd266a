// local_export brings the rows of a damaged replica into a file that import takes.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import { encodeMutation } from "../../../../src/schema/mutation.ts";
import { encodeBody } from "../../../../src/schema/mutation_body.ts";
import { encodeValue } from "../../../../src/schema/value_format.ts";
import { createFile } from "../../../../roles/shell/io.ts";
import { runShell } from "../../../../roles/shell/main_shell.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import { appliedOp, ensureFormat } from "../../../../storage/rows/apply.ts";
import { diskFiles } from "../../../../storage/fs/disk_files.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { RecordKind } from "../../../../storage/wal/log.ts";
import { encodeBallot } from "../../../../storage/wal/log_format.ts";
import { openPrivateLog } from "../../../../storage/wal/private_log.ts";
import { ReplicaDir } from "../../../../storage/replicas/replica_dir.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { memoryIo } from "../shell/fake_shell.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import { isBuiltAddon } from "../../../../storage/leveldb/addon/level_library.ts";

const PARTITION = partitionId(1, 3);
const ROWS = 1000;
const nameOf = (i: number) => `h${String(i).padStart(4, "0")}`;
const rowOf = (name: string, text: string, expireTs = 0) => ({
  key: encodeKey(utf8(name), utf8("s")),
  value: encodeValue(utf8(text), expireTs, 1),
});

/** Rows in one table as of decree 2, and a log that goes on and was corrected by a new primary. */
async function makeReplica(dataDir: string): Promise<{ dir: ReplicaDir; table: string }> {
  diskFiles.makeDir(`${dataDir}/replicas`);
  const dir = await ReplicaDir.create(diskFiles, dataDir, {
    ...{ partition: PARTITION, generation: 7, ballot: 2, durable: 2, syncedSequence: 0 },
    ...{ tableName: "users", partitionCount: 8, info: null, copies: 0 },
  });
  const engine = await openLevelEngine(dir.enginePath);
  await ensureFormat(engine);
  const rows = Array.from({ length: ROWS }, (_, i) => rowOf(nameOf(i), `value ${i * 7919}`));
  const all = [...rows, rowOf("expired", "v", 1)];
  await engine.write(WriteBatch.from([...all.map((row) => ({ ...row })), appliedOp(2)]));
  await engine.flush();
  const table = engine.tableFiles!()[0]!;
  await engine.close();
  const { log } = await openPrivateLog(
    { files: diskFiles, dir: dir.logPath, generation: 7 },
    () => {},
  );
  let sequence = 0;
  const record = () => ({ partition: PARTITION, generation: 7, sequence: ++sequence });
  const mutate = (ballot: number, decree: number, name: string, text: string | undefined) => {
    const { key, value } = rowOf(name, text ?? "");
    const body = encodeBody([], [{ key, value: text === undefined ? undefined : value }]);
    const payload = encodeMutation({ ballot, decree, lastCommitted: 0, timestampUs: 1, body });
    log.append({ ...record(), kind: RecordKind.MUTATION, decree, payload });
  };
  mutate(2, 2, nameOf(0), "of before");
  mutate(2, 3, nameOf(1), "newer");
  mutate(2, 4, nameOf(1), undefined);
  mutate(2, 5, nameOf(2), "never confirmed");
  log.append({ ...record(), kind: RecordKind.BALLOT, decree: 0, payload: encodeBallot(3, 4) });
  mutate(3, 5, "late", "v");
  await log.sync();
  await log.close();
  return { dir, table };
}

async function exported(dir: string): Promise<[number, Record<string, unknown>, string[]]> {
  const { io, printed } = memoryIo();
  const file = `${dir}.jsonl`;
  const status = await runShell(["--json", "-e", `local_export ${dir} ${file}`], {
    io: { ...io, createFile },
    open: (options) => new Cluster(new FakeCluster(), options),
  });
  const rows = Deno.readTextFileSync(file).trimEnd().split("\n");
  return [status, JSON.parse(printed.out), rows];
}

Deno.test("local_export writes what engine and log of a replica have, and tells what is damaged", async () => {
  const dataDir = Deno.makeTempDirSync({ prefix: "pegasus-rescue-" });
  const { dir: { path }, table } = await makeReplica(dataDir);
  const [status, answer, rows] = await exported(path);
  assert.deepEqual([status, answer], [0, {
    ...{ rows: ROWS, damaged: 0, places: [], file: `${path}.jsonl` },
  }]);
  const expected = Array.from(
    { length: ROWS },
    (_, i) => `{"hash_key":"${nameOf(i)}","sort_key":"s","value":"value ${i * 7919}"}`,
  );
  expected.splice(1, 1);
  const late = '{"hash_key":"late","sort_key":"s","value":"v"}';
  assert.deepEqual(rows, [late, ...expected], "in the order of their keys: by length first");

  const bytes = Deno.readFileSync(table);
  bytes[bytes.length >> 1]! ^= 1;
  Deno.writeFileSync(table, bytes);
  if (!isBuiltAddon) await assert.rejects(openLevelEngine(`${path}/data.7`), /corrupt/);
  const [failed, { damaged, places }, left] = await exported(path);
  assert.deepEqual([failed, damaged], [1, 1]);
  assert.match(String(places), /^Table .* wrong checksum of the block at \d+ \(rows from .* to /);
  assert(left.length > ROWS / 2 && left.length < ROWS, `${left.length} rows`);
  const known = new Set(rows);
  assert.deepEqual(left.filter((row) => !known.has(row)), []);
  assert.equal(left.at(-1), rows.at(-1), "what is behind the damage too");
  Deno.removeSync(dataDir, { recursive: true });
});
