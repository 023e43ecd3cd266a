// Sets that are made from files in a store and written into one: the rows are those of a set made here, memory and disk
// keep nothing, and the user who made it is told how to load it.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../../src/base/bytes.ts";
import { linesIn, sharesOf } from "../../../../../roles/tools/bulk/shares.ts";
import { inputFiles } from "../../../../../roles/rows/input_files.ts";
import { checkSet } from "../../../../../roles/tools/bulk/check_set.ts";
import { howToLoad } from "../../../../../roles/tools/bulk/load_hint.ts";
import { makeSet, type SetPlan } from "../../../../../roles/tools/bulk/make_set.ts";
import { setFolder, storeFiles } from "../../../../../roles/tools/bulk/places.ts";
import { MARK } from "../../../../../storage/objects/directory_store.ts";
import { coded } from "../../../../support/errors.ts";

/** A store "east" with its file, in a folder that is gone afterwards. */
async function withStore(work: (dir: string, file: string) => Promise<void>): Promise<void> {
  const dir = await Deno.realPath(await Deno.makeTempDir());
  try {
    await Deno.mkdir(`${dir}/store/features/day=1`, { recursive: true });
    await Deno.mkdir(`${dir}/work`);
    await Deno.writeTextFile(`${dir}/store/${MARK}`, "");
    await Deno.writeTextFile(`${dir}/stores.toml`, `[east]\nurl = "file://${dir}/store"\n`);
    await work(dir, `${dir}/stores.toml`);
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
}

async function make(dir: string, change: Partial<SetPlan>) {
  const plan: SetPlan = {
    files: [],
    output: "east/bulk/night1",
    work: `${dir}/work`,
    partitions: 3,
    read: {},
    ttl: 0,
    duplicates: "refuse",
    threads: 2,
    memoryBytes: 2 ** 28,
    table: "t",
    ...change,
  };
  const signal = new AbortController().signal;
  return await makeSet(plan, { signal, note: () => {}, progress: () => {} });
}

function namesIn(dir: string): string[] {
  return [...Deno.readDirSync(dir)].map(({ name }) => name).sort();
}

Deno.test("a set goes from files in a store straight into one, and what fails leaves nothing there", () =>
  withStore(async (dir, file) => {
    const folder = `${dir}/store/features/day=1`;
    const lines = Array.from(
      { length: 2000 },
      (_, i) => `{"hash_key":"user${i}","value":"${i}"}\n`,
    );
    await Deno.writeTextFile(`${folder}/part-00000-x.json`, lines.slice(0, 1000).join(""));
    await Deno.writeTextFile(`${folder}/part-00001-x.json`, lines.slice(1000).join(""));
    await Deno.writeTextFile(`${folder}/.part-00001-x.json.crc`, "not a row");
    await assert.rejects(storeFiles("east/features", file, false), /contains job output.*_SUCCESS/);
    await Deno.writeTextFile(`${dir}/store/features/_SUCCESS`, "");
    const files = await storeFiles("east/features/day=1", file, false);
    assert.deepEqual(files.map(({ path }) => path), [
      "east/features/day=1/part-00000-x.json",
      "east/features/day=1/part-00001-x.json",
    ]);
    // Each share asks for more than it needs, and gives its own lines.
    let text = "";
    for (const share of await sharesOf(files, 1000, true, 9000)) {
      for await (const piece of linesIn(share)) text += fromUtf8(piece);
    }
    assert.equal(text, lines.join(""));
    const to = setFolder("east/bulk/night1", file);
    assert.equal((await make(dir, { files, to })).rows, 2000);
    const set = await checkSet(`${dir}/store/bulk/night1`, () => {});
    assert.deepEqual([set.rows, set.parts.length], [2000, 3]);
    await assert.rejects(make(dir, { files, to }), /"east\/bulk\/night1" already exists/);

    await Deno.writeTextFile(`${folder}/part-00001-x.json`, lines.slice(999).join(""));
    const days = await storeFiles("east/features", file, false);
    await assert.rejects(
      make(dir, { files: days, output: `${dir}/x` }),
      /"day" is not among the row fields/,
    );
    const again = await storeFiles("east/features/day=1", file, false);
    const night2 = { files: again, to: setFolder("east/bulk/night2", file), output: "night2" };
    await assert.rejects(make(dir, night2), /00000-x.json", line 1000 and "east.*, line 1 have/);
    assert.deepEqual([namesIn(`${dir}/store/bulk`).includes("night2"), namesIn(`${dir}/work`)], [
      false,
      [],
    ]);
  }));

/** As much of S3 as a store asks for, as its API reference has it: ListObjectsV2, GetObject, PutObject. */
function answerAsS3(objects: Map<string, Uint8Array<ArrayBuffer>>) {
  return async (request: Request): Promise<Response> => {
    const url = new URL(request.url);
    const key = decodeURIComponent(url.pathname).slice("/bucket/".length);
    if (request.method === "PUT") {
      objects.set(key, await request.bytes());
      return new Response();
    }
    if (url.searchParams.has("list-type")) {
      const prefix = url.searchParams.get("prefix")!;
      const found = [...objects].filter(([name]) => name.startsWith(prefix)).sort();
      const entries = found.map(([name, { length }]) =>
        `<Contents><Key>${name}</Key><LastModified>2026-12-21T10:00:00.000Z</LastModified>` +
        `<Size>${length}</Size></Contents>`
      );
      return new Response(`<R>${entries.join("")}</R>`);
    }
    const object = objects.get(key);
    if (object === undefined) return new Response("<Code>NoSuchKey</Code>", { status: 404 });
    const range = /bytes=(\d+)-(\d+)/.exec(request.headers.get("range") ?? "");
    if (range === null) return new Response(object);
    return new Response(object.slice(Number(range[1]), Number(range[2]) + 1), { status: 206 });
  };
}

Deno.test("a set goes from a bucket into it", () =>
  withStore(async (dir, file) => {
    const rows = Array.from({ length: 500 }, (_, i) => `{"hash_key":"user${i}","value":"${i}"}\n`);
    const objects = new Map([["in/day=1/rows.jsonl", new Uint8Array(utf8(rows.join("")))]]);
    const options = { hostname: "127.0.0.1", port: 0, onListen: () => {} };
    const server = Deno.serve(options, answerAsS3(objects));
    try {
      await Deno.writeTextFile(`${dir}/key`, "id\nsecret\n");
      const endpoint = `endpoint = "http://127.0.0.1:${server.addr.port}"`;
      const store = `[east]\nurl = "s3://bucket"\n${endpoint}\ncredentials-file = "${dir}/key"\n`;
      await Deno.writeTextFile(file, store);
      // Beside the folder, and with a name that cannot be read.
      objects.set("in/day=1 old/rows.jsonl", new Uint8Array(utf8(rows[0]!)));
      await assert.rejects(storeFiles("east/in", file, false), /"day=1 old.* is not a valid obj/);
      const files = await storeFiles("east/in/day=1", file, false);
      const one = await storeFiles("east/in/day=1/rows.jsonl", file, false);
      assert.deepEqual(one.map(({ path, size }) => [path, size]), [
        ["east/in/day=1/rows.jsonl", rows.join("").length],
      ]);
      objects.delete("in/day=1 old/rows.jsonl");
      const plan = { files, to: setFolder("east/bulk/night1", file) };
      assert.equal((await make(dir, plan)).rows, 500);
      for (const [name, bytes] of objects) {
        await Deno.mkdir(`${dir}/${name.slice(0, name.lastIndexOf("/"))}`, { recursive: true });
        await Deno.writeFile(`${dir}/${name}`, bytes);
      }
      assert.equal((await checkSet(`${dir}/bulk/night1`, () => {})).rows, 500);
      assert.equal([...objects.keys()].at(-1), "bulk/night1/set.json", "written last");
    } finally {
      await server.shutdown();
    }
  }));

Deno.test("places that hold no set or no rows are refused with one that does", () =>
  withStore(async (_dir, file) => {
    assert.throws(() => setFolder("east/night1", file), /as "east\/bulk\/night1"/);
    assert.throws(() => setFolder("east/bulk", file), /as "east\/bulk\/NAME"/);
    assert.throws(() => setFolder("east/bulk/../x", file), /not a valid object/);
    await assert.rejects(
      storeFiles("east", file, false),
      /expected REPOSITORY\/DIRECTORY, or \.\/east/,
    );
    await assert.rejects(storeFiles("east/none", file, false), /There is no file in "east\/none"/);
    await assert.rejects(storeFiles("west/x", file, false), coded("denied", '"west"', "east"));
  }));

Deno.test("the user who made a set is told the command that loads it", () =>
  withStore(async (dir, file) => {
    const hint = (output: string, stores: string) => howToLoad({ output, table: "", stores });
    const to = setFolder("east/bulk/a/b", file);
    assert.match(howToLoad({ output: "", to, table: "t", stores: file }), /start t east\/a\/b$/);
    await Deno.writeTextFile(`${dir}/rows.jsonl`, '{"hash_key":"a","value":"1"}\n');
    const output = `${dir}/store/bulk/x`;
    await Deno.mkdir(`${dir}/store/bulk`);
    await make(dir, { files: inputFiles([`${dir}/rows.jsonl`], false), output });
    // The file beside the store's folder is that of a onebox.
    assert.match(hint(output, ""), /start TABLE east\/x$/);
    await Deno.rename(file, `${dir}/other.toml`);
    assert.match(hint(output, `${dir}/other.toml`), /start TABLE east\/x$/);
    assert.match(hint(output, ""), /name for ".*\/store": bulk_load start TABLE REPOSITORY\/x$/);
    assert.match(hint(`${dir}/work`, ""), /move the directory into "bulk" of a repository/);
  }));

Deno.test("The directory of a Delta Lake, Hudi or Iceberg table is refused, also from above or below", async () => {
  const markers = {
    "Delta Lake": "_delta_log/00000000000000000000.json",
    Hudi: ".hoodie/hoodie.properties",
    Iceberg: "metadata/00001-a.metadata.json",
    "": "metadata/notes.json",
  };
  for (const [format, marker] of Object.entries(markers)) {
    await withStore(async (dir, file) => {
      const table = `${dir}/store/features/t`;
      for (const name of [marker, "data/day=1/part-0.parquet"]) {
        await Deno.mkdir(`${table}/${name}`.replace(/[^/]*$/, ""), { recursive: true });
        await Deno.writeTextFile(`${table}/${name}`, "x");
      }
      const finders = [
        async (path) => inputFiles([`${dir}/store/${path}`], true),
        (path) => storeFiles(`east/${path}`, file, true),
      ];
      for (const find of finders) {
        for (const path of ["features", "features/t", "features/t/data/day=1"]) {
          if (format === "") assert.ok((await find(path)).length > 0);
          else await assert.rejects(find(path), new RegExp(`features/t" is an? ${format} table`));
        }
        assert.equal((await find("features/t/data/day=1/part-0.parquet")).length, 1);
      }
    });
  }
});
