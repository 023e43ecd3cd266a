// The store for S3 against servers that differ in what S3 leaves open: where listings go on, how ranges are answered,
// which checksums a body needs.

import { assertEquals } from "@std/assert";
import { utf8 } from "../../src/base/bytes.ts";
import { S3Store } from "../../storage/objects/s3_store.ts";
import { names, objectStoreTests, put } from "../conformance/object_store_suite.ts";
import { S3_PROGRAMS, TestS3 } from "../support/s3_servers.ts";
import { needs, type ProgramName } from "../support/requirements.ts";

for (const program of S3_PROGRAMS) {
  Deno.test(
    `an S3 store keeps the contract of stores with ${program}`,
    needs(program as ProgramName),
    async (t) => {
      await using server = await TestS3.start(program);
      let buckets = 0;
      const open = async (namesMax?: number, headers?: Readonly<Record<string, string>>) => {
        const bucket = `backups-${++buckets}`;
        await server.makeBucket(bucket, headers);
        const place = { ...server.place, bucket, folder: "some/folder/" };
        const store = new S3Store(place, undefined, namesMax);
        return { store, [Symbol.asyncDispose]: () => Promise.resolve() };
      };
      for (const [what, run] of objectStoreTests(() => open())) await t.step(what, run);

      await t.step("a listing of many pages is whole, with names beside its folder", async () => {
        const { store } = await open(4);
        const all = ["eu", "eu-west", "eu.old"].flatMap((folder) =>
          Array.from({ length: 13 }, (_, i) => `${folder}/day=${i % 3}/part-${10 + i}`)
        ).sort();
        await Promise.all(all.map((name) => put(store, name, utf8("x"))));
        assertEquals(await names(store, ""), all);
        for (const prefix of ["eu", "eu/", "eu/day=1/", "eu-"]) {
          const under = all.filter((name) => name.startsWith(prefix));
          assertEquals(await names(store, prefix), under, prefix);
          const after = under[2];
          assertEquals(
            await names(store, prefix, after),
            under.slice(3),
            `${prefix} after ${after}`,
          );
        }
        await store.remove(all);
        assertEquals(await names(store, ""), []);
      });

      if (program !== "minio") return;
      await t.step("a bucket with Object Lock takes objects", async () => {
        const { store } = await open(undefined, { "x-amz-bucket-object-lock-enabled": "true" });
        await put(store, "a/b", utf8("x"));
        assertEquals(await names(store, ""), ["a/b"]);
      });
    },
  );
}
