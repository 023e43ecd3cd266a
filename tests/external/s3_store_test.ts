// The store for S3 against a real server, by way of the operator's file.

import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { AwsV4Signer } from "aws4fetch";
import { openStore } from "../../roles/process/backup_stores.ts";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { S3Store } from "../../storage/objects/s3_store.ts";
import { names, objectStoreTests, put, refuses } from "../conformance/object_store_suite.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { TestSwift } from "../support/swift.ts";
import { needs } from "../support/requirements.ts";
import { MAIN } from "../support/program.ts";

/** As an operator's tool does. */
async function makeBucket(server: TestSwift, bucket: string): Promise<void> {
  const { keyId: accessKeyId, secret: secretAccessKey } = TestSwift;
  const [method, url] = ["PUT", `${server.endpoint}/${bucket}`];
  const options = { accessKeyId, secretAccessKey, service: "s3", region: "us-east-1" };
  const signed = await new AwsV4Signer({ method, url, ...options }).sign();
  const response = await fetch(signed.url, { method, headers: signed.headers });
  assertEquals(response.status, 200, await response.text());
}

async function listPages(server: TestSwift, bucket: string): Promise<void> {
  const { endpoint } = server;
  const { keyId, secret } = TestSwift;
  const place = { endpoint, region: "us-east-1", bucket, folder: "f/", keyId, secret };
  const store = new S3Store(place, undefined, 4);
  const all = Array.from({ length: 12 }, (_, i) => `log/${String(i).padStart(5, "0")}`);
  await Promise.all(all.map((name) => put(store, name, utf8("x"))));
  assertEquals(await names(store, "log/"), all);
  assertEquals(await names(store, "log/", all[6]), all.slice(7));
  await store.remove(all);
  assertEquals(await names(store, ""), []);
}

Deno.test(
  "an S3 store keeps the contract of stores, and no secret leaves it",
  needs("swift"),
  async (t) => {
    await using server = await TestSwift.start();
    const dir = await Deno.makeTempDir();
    const file = `${dir}/stores.toml`;
    const write = (bucket: string, secret: string, more = "") => {
      const credentials = `${dir}/${bucket}.s3`;
      Deno.writeTextFileSync(credentials, `${TestSwift.keyId}\r\n${secret}\r\n`);
      const entry = `url = "s3://${bucket}/some/folder"\nendpoint = "${server.endpoint}"\n` +
        `credentials-file = "${credentials}"\n${more}`;
      Deno.writeTextFileSync(file, `[east]\n${entry}`);
    };
    let buckets = 0;
    const open = async () => {
      const bucket = `backups-${++buckets}`;
      await makeBucket(server, bucket);
      write(bucket, TestSwift.secret);
      const store = await openStore(file, "east", "c1");
      return { store, bucket, [Symbol.asyncDispose]: () => Promise.resolve() };
    };
    try {
      for (const [what, run] of objectStoreTests(open)) await t.step(what, run);

      await t.step("a listing of many pages is whole", async () => {
        await listPages(server, (await open()).bucket);
      });

      await t.step("wrong credentials, region or bucket are said, without the secret", async () => {
        const { bucket } = await open();
        const said: string[] = [];
        const tryAll = async (kind: "denied") => {
          const store = await openStore(file, "east", "c1");
          said.push(await refuses(kind, () => put(store, "a/b", utf8("x"))));
          said.push(await refuses(kind, () => store.get("a/b")));
          said.push(await refuses(kind, () => names(store, "")));
          said.push(await refuses(kind, () => store.remove(["a/b"])));
        };
        write(bucket, "wrong-secret");
        await tryAll("denied");
        write("no-such-bucket", TestSwift.secret);
        await tryAll("denied");
        assertStringIncludes(said[0]!, "SignatureDoesNotMatch");
        assertStringIncludes(said.at(-1)!, "NoSuchBucket");
        for (const text of said) {
          assertMatch(text, /^Cannot (read|write|list|remove) /);
          assertEquals(/wrong-secret|testing|tester|Signature=|AWS4/.test(text), false, text);
        }
      });

      await t.step("a table goes into an encrypted bucket and comes back", async () => {
        const key = `${dir}/backup.key`;
        await Deno.writeTextFile(key, "0123456789abcdef".repeat(4));
        const { bucket } = await open();
        write(bucket, TestSwift.secret, `key-file = "${key}"\n`);
        const settings = { "backup-stores": file };
        await withCluster({ replicas: 1, settings }, (cluster) =>
          backUpAndRestore(cluster, () => {
            write(bucket, "wrong-secret", `key-file = "${key}"\n`);
          }));
      });
    } finally {
      await Deno.remove(dir, { recursive: true });
    }
  },
);

/** @param spoil Makes the store refuse everything. */
async function backUpAndRestore(cluster: TestCluster, spoil: () => void): Promise<void> {
  const shell = async (command: string) => {
    const args = ["run", "--quiet", "-A", MAIN, "shell", "--cluster", cluster.cluster];
    const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
      args: [...args, "--meta", cluster.metas.join(), "-e", command],
    }).output();
    return { code, said: fromUtf8(stdout) + fromUtf8(stderr) };
  };
  await cluster.createTable("t", 2, 1);
  const made = await shell(
    "use t; set user:1 name Ada; set user:2 name Grace; backup_app t -b east",
  );
  assertEquals(made.code, 0, made.said);
  const restored = await shell("restore_app -b east -a t -n copy; use copy; get user:2 name");
  assertEquals(restored.code, 0, restored.said);
  assertStringIncludes(restored.said, "Grace");
  spoil();
  const refused = await shell("backup_app t -b east");
  assertEquals(refused.code, 1);
  assertStringIncludes(refused.said, "SignatureDoesNotMatch");
  for (const name of ["m1", "r1"]) {
    const log = cluster.outputOf(name);
    assertEquals(/wrong-secret|testing|0123456789abcdef|AWS4-HMAC/.test(log), false, name);
  }
}
