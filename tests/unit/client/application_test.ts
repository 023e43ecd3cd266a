// What applications and their bundlers do to the library: second copies, reused buffers, and options from the environment.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { rootCertificates } from "node:tls";
import { fromUtf8 } from "../../../src/base/bytes.ts";
import {
  Cluster,
  DecodeError,
  Err,
  openCluster,
  StoreError,
  TypedTable,
} from "../../../src/client/mod.ts";
import { RowCodec } from "../../../src/client/typed/row_codec.ts";
import { virtualTest } from "../../support/virtual_time.ts";
import { FakeCluster } from "./fake_cluster.ts";

function open() {
  const fake = new FakeCluster();
  fake.addTable("t");
  return { fake, cluster: new Cluster(fake, { meta: ["m1:1"] }) };
}

Deno.test("instanceof recognizes the errors of a second copy, and still distinguishes subclasses", async () => {
  const copyOf = (path) => import(`../../../src/${path}.ts?copy`);
  const error = new (await copyOf("base/errors")).StoreError(Err.TIMEOUT);
  const decode = new (await copyOf("client/typed/decode_error")).DecodeError("t", {
    hashKey: "h",
    sortKey: "s",
  }, "");
  class Own extends StoreError {}
  const typesOf = (value) => [StoreError, DecodeError, Own].filter((type) => value instanceof type);
  assert.deepEqual(
    [error, decode, new Own(Err.TIMEOUT), new Error(), null, "text"].map(typesOf),
    [[StoreError], [StoreError, DecodeError], [StoreError, Own], [], [], []],
  );
});

virtualTest("A codec may reuse its buffer", async () => {
  const buffer = Buffer.alloc(8);
  const codec = { encode: (text) => buffer.subarray(0, buffer.write(text)), decode: fromUtf8 };
  const table = open().cluster.table("t", { codec });
  await Promise.all(["a", "b"].map((key) => table.set("h", key, key)));
  await table.multiSet("h", ["c", "d"].map((key) => ({ sortKey: key, value: key })));
  assert.equal((await table.compareExchange("h", "d", "d", "e")).exchanged, true);
  assert.deepEqual((await table.list("h")).rows.map(({ value }) => value), ["a", "b", "c", "e"]);
});

Deno.test("A typed feed encodes a position only when it is read", async () => {
  let reads = 0;
  const [hashKey, sortKey, value] = ["h", "s", "1"].map((text) => Buffer.from(text));
  const stored = {
    kind: "put",
    hashKey,
    sortKey,
    value,
    get position() {
      return `p${++reads}`;
    },
  };
  const table = new TypedTable({ changes: () => [stored] }, new RowCodec("t", "json", "text"));
  const [change] = await Array.fromAsync(table.changes());
  assert.equal(reads, 0);
  assert.deepEqual({ ...change }, {
    kind: "put",
    hashKey: "h",
    sortKey: "s",
    value: 1,
    position: "p1",
  });
});

virtualTest("close gives up on pending writes after its grace period", async () => {
  const { fake, cluster } = open();
  fake.fault = ({ name }) => name === "put" ? { before: Err.TRY_AGAIN } : undefined;
  const failed = assert.rejects(cluster.table("t").set("h", "s", "v"), { codeName: "CLOSED" });
  await assert.rejects(cluster.close({ graceMs: -1 }), { argument: "graceMs" });
  const startedAt = performance.now();
  await cluster.close({ graceMs: 1000 });
  assert.equal(performance.now() - startedAt, 1000);
  await failed;
});

Deno.test("close declares no parameter, because test runners would pass such a hook a callback", () => {
  assert.equal(Cluster.prototype.close.length, 0);
});

Deno.test("openCluster names a missing password, and reads certificates from bytes", () => {
  const failureOf = (options) => {
    try {
      openCluster({ meta: ["127.0.0.1:1"], ...options });
    } catch (error) {
      return error.detail;
    }
  };
  assert.equal(
    failureOf({ auth: { user: "app" } }),
    "auth.password must be a string, got undefined",
  );
  assert.match(failureOf({ tls: { ca: 1 } }), /^tls.ca must be/);
  assert.equal(failureOf({ tls: { ca: undefined } }), undefined);
  assert.equal(failureOf({ tls: { ca: null, cert: null, key: null } }), undefined);
  assert.equal(
    failureOf({ tls: { ca: Buffer.from(rootCertificates[0]) } }),
    failureOf({ tls: { ca: rootCertificates[0] } }),
  );
});
