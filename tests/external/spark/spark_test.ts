// The data source in real Spark with two executor processes, against a cluster with TLS and logins and a MinIO server.
// Spark is slow to start, so one application (application.py) has all checks, and each of them is a step here.

import assert from "node:assert/strict";
import {
  ensureAdmin,
  ownDial,
  secure,
  securityFlags,
} from "../../../roles/tools/onebox/secured.ts";
import { readClientSecurity } from "../../../roles/process/client_security.ts";
import { readOptions } from "../../../roles/tools/spark/options.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { ROOT } from "../../tools/tiers.ts";
import { makeStore } from "../../support/backup_store.ts";
import { withCluster } from "../../support/harness.ts";
import { needs } from "../../support/requirements.ts";
import { TestS3 } from "../../support/s3_servers.ts";
import { prepareSpark, runInSpark } from "../../support/spark.ts";

/** A short application does not repay the optimizing compiler. */
const JVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC";

const MANUAL = `${ROOT}docs/develop/spark.md`;

async function checkApplication(dir, [meta]) {
  const page = Deno.readTextFileSync(MANUAL);
  const [, code, output] = /```ts\nimport .*\n([^]*?)```\n\n```text\n(.*)/.exec(page);
  const login = { user: "admin", password_file: "admin.password", tls_ca: "ca.pem" };
  const options = { meta, table: "users", ...login };
  const security = await readClientSecurity(
    readOptions("scan", { options, filesDir: `${dir}/security` }),
  );
  const printed = [];
  await new Function("openCluster", "console", `return (async () => {${code}})()`)(
    () => openCluster({ meta: [meta], timeoutMs: 60_000, ...security }),
    { log: (value) => printed.push(value) },
  );
  assert.deepEqual(printed, [new Function(`return ${output}`)()]);
}

Deno.test("the data source works in Spark", needs("spark", "minio", "ps"), async (t) => {
  const { dir, settings } = makeStore();
  await using s3 = await TestS3.start("minio");
  await s3.makeBucket("spark");
  Deno.writeTextFileSync(`${dir}/s3.key`, `${s3.place.keyId}\n${s3.place.secret}\n`);
  Deno.writeTextFileSync(
    `${dir}/stores.toml`,
    `[local]\nurl = "s3://spark"\nendpoint = "${s3.place.endpoint}"\ncredentials-file = "${dir}/s3.key"\n`,
    { append: true },
  );
  await secure(dir, { auth: true, tls: true });
  prepareSpark(dir, {
    "spark.master": "local-cluster[2,1,1024]",
    "spark.driver.extraJavaOptions": JVM,
    "spark.executor.extraJavaOptions": JVM,
    "spark.scheduler.minRegisteredResourcesRatio": 1,
    "spark.scheduler.maxRegisteredResourcesWaitingTime": "300s",
    "spark.task.maxFailures": 2,
    "spark.sql.shuffle.partitions": 2,
    "spark.sql.session.timeZone": "Asia/Tokyo",
    "spark.sql.python.filterPushdown.enabled": true,
    "spark.eventLog.enabled": true,
    "spark.eventLog.compress": false,
    "spark.eventLog.dir": `${dir}/spark-home`,
  });
  for (const name of ["application.py", "faulty.sh"]) {
    Deno.copyFileSync(new URL(name, import.meta.url), `${dir}/${name}`);
  }
  const flagsOf = (name) => securityFlags(dir, name).filter((flag) => !flag.startsWith("--audit"));
  const patient = { ...settings, lease: "20s", grace: "25s" };
  await withCluster(
    { replicas: 1, settings: patient, flagsOf, dial: ownDial(dir) },
    async ({ metas }) => {
      await ensureAdmin(dir, metas);
      const { out, log } = await runInSpark(dir, "spark-submit", [
        ...["--files", "pegasus,security/ca.pem", "application.py"],
        ...[metas[0], MANUAL],
      ]);
      const results = JSON.parse(Deno.readTextFileSync(`${dir}/results.json`));
      assert.ok(results.length > 0);
      for (const [name, failure] of results) {
        await t.step(name, () => assert.ok(failure === "", failure));
      }
      await t.step("the manual's application reads a row", () => checkApplication(dir, metas));
      const password = Deno.readTextFileSync(`${dir}/security/admin.password`).trim();
      for (const secret of [password, s3.place.secret]) assert.ok(!(out + log).includes(secret));
      assert.ok(results.every(([, failure]) => failure === ""), `Spark's logs are in ${dir}`);
    },
  );
  Deno.removeSync(dir, { recursive: true });
});
