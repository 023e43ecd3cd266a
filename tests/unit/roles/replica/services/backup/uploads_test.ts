// What goes to a store and what does not, over real tables and stores that misbehave.

import { BytePace } from "../../../../../../src/base/byte_pace.ts";
import assert from "node:assert/strict";
import { utf8 } from "../../../../../../src/base/bytes.ts";
import { tableObject } from "../../../../../../src/schema/backup_records.ts";
import { openLevelEngine } from "../../../../../../storage/leveldb/level_engine.ts";
import { S3Store } from "../../../../../../storage/objects/s3_store.ts";
import {
  isAccessFailure,
  type ObjectStore,
  StoreProblem,
} from "../../../../../../storage/objects/object_store.ts";
import {
  DamagedTable,
  type StoredTable,
  type TableFile,
  type TablesJob,
  Uploads,
} from "../../../../../../roles/replica/services/backup/uploads.ts";
import { MapStore } from "../../../../storage/objects/part_fixture.ts";
import { WriteBatch } from "../../../../../../src/schema/write_batch.ts";

/** Some tables of a database that is closed. */
async function withTables(test: (tables: TableFile[]) => Promise<void>): Promise<void> {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus_uploads_" });
  try {
    const engine = await openLevelEngine(dir);
    for (let i = 0; i < 4; i++) {
      await engine.write(WriteBatch.from([{
        key: utf8(`key ${i}`),
        value: utf8(`${i}`.repeat(5000)),
      }]));
      await engine.flush();
    }
    const paths = engine.tableFiles!();
    await engine.close();
    await test(paths.map((path) => {
      const number = parseInt(path.slice(path.lastIndexOf("/") + 1));
      return { number, path, bytes: Deno.statSync(path).size, known: "" };
    }));
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

function uploadsTo(store: ObjectStore, callMs = 10_000): Uploads {
  return new Uploads({ open: () => Promise.resolve(store), bytesPerSecond: 2 ** 40, callMs });
}

function jobOf(tables: TableFile[], change: Partial<TablesJob> = {}): TablesJob {
  return { kind: "tables", store: "", previous: "", stored: [], tables, ...change };
}

async function run(uploads: Uploads, job: TablesJob): Promise<StoredTable[]> {
  const stored: StoredTable[] = [];
  const { signal } = new AbortController();
  await uploads.run(job, { signal, progress: (table) => stored.push(table) });
  return stored;
}

Deno.test("A pace lets so many bytes pass in a second, and saves up little", () => {
  const pace = new BytePace(1000);
  let now = 50_000;
  for (let i = 0; i < 100; i++) now += pace.take(100, now);
  assert.ok(now >= 59_700 && now <= 60_100, `100 times 100 bytes took until ${now}`);
  now += 3_600_000;
  const waits = [pace.take(100, now), pace.take(100, now), pace.take(100, now)];
  assert.deepEqual(waits, [0, 0, 100]);
});

Deno.test("What is stored is not stored again; a known file is not even read", () =>
  withTables(async (tables) => {
    const store = new MapStore();
    const first = await run(uploadsTo(store), jobOf(tables));
    assert.equal(store.objects.size, 4);
    assert.ok(first.every(({ isNew }) => isNew));
    const names = first.map(({ name }) => name);
    const again = await run(uploadsTo(store), jobOf(tables, { stored: names }));
    assert.ok(again.every(({ isNew }) => !isNew));
    const known = tables.map((table) => {
      const { name } = first.find(({ number }) => number === table.number)!;
      return { ...table, path: "/nowhere", known: name };
    });
    assert.equal((await run(uploadsTo(store), jobOf(known, { stored: names }))).length, 4);
    // Known, and the store is not said to have it.
    await assert.rejects(run(uploadsTo(store), jobOf(known)), Deno.errors.NotFound);
  }));

Deno.test("What vanished from the store is stored again, also if the backup before needs it", () =>
  withTables(async (tables) => {
    const store = new MapStore();
    const first = await run(uploadsTo(store), jobOf(tables));
    const [gone, short] = [first[1]!, first[2]!];
    store.objects.delete(tableObject(gone.name));
    store.objects.set(tableObject(short.name), new Uint8Array(3));
    const known = tables.map((table) => {
      return { ...table, known: first.find(({ number }) => number === table.number)!.name };
    });
    for (const files of [known, tables]) {
      const again = await run(uploadsTo(store), jobOf(files, { stored: first.map((t) => t.name) }));
      const made = again.filter(({ isNew }) => isNew).map(({ name }) => name);
      assert.deepEqual(made.sort(), [gone.name, short.name].sort());
      assert.equal(store.objects.size, 4);
      store.objects.delete(tableObject(gone.name));
      store.objects.delete(tableObject(short.name));
    }
  }));

Deno.test("A damaged table is never stored", () =>
  withTables(async (tables) => {
    const { path, number } = tables[2]!;
    const bytes = Deno.readFileSync(path);
    bytes[100]! ^= 1;
    Deno.writeFileSync(path, bytes);
    const store = new MapStore();
    const isIt = (error: unknown) => error instanceof DamagedTable && error.number === number;
    await assert.rejects(run(uploadsTo(store), jobOf(tables)), isIt);
    assert.ok(store.objects.size < 4);
  }));

Deno.test("A store that never answers fails jobs, and holds four tables at most however many there are", () =>
  withTables(async (tables) => {
    let calls = 0;
    const hung = Object.assign(new MapStore(), {
      put: () => {
        calls++;
        return new Promise<void>(() => {});
      },
    });
    const uploads = uploadsTo(hung, 50);
    const isIt = (error: unknown) => error instanceof StoreProblem && error.kind === "unreachable";
    for (let i = 0; i < 5; i++) await assert.rejects(run(uploads, jobOf(tables)), isIt);
    assert.equal(calls, 4);
    await assert.rejects(run(uploads, jobOf(tables, { store: "other" })), isIt);
    assert.ok(calls > 4, "another store is asked all the same");
  }));

Deno.test("However many partitions are copied at once, memory holds 16 MiB of tables, and each has its turn", async () => {
  const bytes = 3 * 1024 * 1024;
  let held = 0;
  let most = 0;
  const store = Object.assign(new MapStore(), {
    put: async () => {
      await new Promise((resolve) => setTimeout(resolve, 0));
      held -= bytes;
    },
  });
  const table = () => {
    most = Math.max(most, held += bytes);
    return Promise.resolve(new Uint8Array(10));
  };
  const uploads = new Uploads({
    open: () => Promise.resolve(store),
    bytesPerSecond: 2 ** 40,
    files: { table, tail: table },
  });
  const tables = Array.from({ length: 3 }, (_, number) => ({ number, path: "", bytes, known: "" }));
  const stored = await Promise.all(
    Array.from({ length: 20 }, () => run(uploads, jobOf(tables))),
  );
  assert.ok(stored.every(({ length }) => length === 3));
  assert.equal(most, 5 * bytes);
});

Deno.test("A table file in an archive storage class is uploaded again, and a read names the cause", () =>
  withTables(async (tables) => {
    const objects = new Map();
    await using server = Deno.serve(
      { hostname: "127.0.0.1", port: 0, onListen() {} },
      async (request) => {
        const { pathname } = new URL(request.url);
        if (request.method === "PUT") objects.set(pathname, await request.bytes());
        else if (objects.get(pathname) !== "archived") return new Response(objects.get(pathname));
        else return new Response("<Error><Code>InvalidObjectState</Code></Error>", { status: 403 });
        return new Response();
      },
    );
    const endpoint = `http://127.0.0.1:${server.addr.port}`;
    const store = new S3Store({
      endpoint,
      region: "r",
      bucket: "b",
      folder: "",
      keyId: "k",
      secret: "s",
    });
    const stored = (await run(uploadsTo(store), jobOf(tables))).map(({ name }) => name);
    const object = tableObject(stored[0]);
    objects.set(`/b/${object}`, "archived");
    await assert.rejects(
      store.get(object),
      (error) => /Glacier/.test(error.message) && !isAccessFailure(error),
    );
    const again = await run(uploadsTo(store), jobOf(tables, { stored }));
    assert.deepEqual(again.filter(({ isNew }) => isNew).map(({ name }) => name), [stored[0]]);
    assert.ok((await store.get(object)).length > 0);
  }));
