// Copies of a cluster's disks start while the original is down, and reach its repository on a real S3 server.

import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { TEST_SETTINGS } from "../support/harness.ts";
import { ROOT, run, Server } from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { TestS3 } from "../support/s3_servers.ts";
import { waitFor } from "../support/wait.ts";

const REFUSED = /claim_backup_store -b s3/;
const MIXED = /Choose one: --writer 1 is .*; --writer 2 is /;

/** One meta server and one replica server. */
function clusterIn(dir, name) {
  const [meta, replica] = ["meta", "replica"].map((role) =>
    new Server(role, `${name}-${role}`, dir)
  );
  return {
    servers: [meta, replica],
    async start() {
      await meta.start(ROOT, []);
      await replica.start(ROOT, [`--meta=${meta.address}`]);
    },
    stop: () => Promise.all([meta.kill(), replica.kill()]),
    shell: (commands) =>
      run(ROOT, "shell", "--meta", meta.address, "--timeout", "60000", "--yes", "-e", commands),
    copyFrom({ servers }, keepsAddresses) {
      for (const [i, server] of [meta, replica].entries()) {
        cpSync(servers[i].dataDir, server.dataDir, { recursive: true });
        if (keepsAddresses) server.address = servers[i].address;
      }
    },
  };
}

async function configure(dir, s3) {
  await s3.makeBucket("backups");
  const { endpoint, keyId, secret } = s3.place;
  Deno.writeTextFileSync(`${dir}/s3.key`, `${keyId}\n${secret}\n`, { mode: 0o600 });
  Deno.writeTextFileSync(
    `${dir}/stores.toml`,
    `[s3]\nurl = "s3://backups/all"\nendpoint = "${endpoint}"\ncredentials-file = "${dir}/s3.key"\n`,
  );
  const settings = {
    ...TEST_SETTINGS,
    "backup-stores": `${dir}/stores.toml`,
    "archive-interval": "1s",
  };
  const lines = Object.entries(settings).map(([key, value]) =>
    `${key} = ${JSON.stringify(value)}\n`
  );
  Deno.writeTextFileSync(`${dir}/pegasus.toml`, lines.join(""));
}

const ORIGINAL_ROWS = /^(?!.*staging)(?=.*"tuesday").*"thursday"/s;
const TWIN_ROWS = /^(?!.*thursday)(?=.*"staging").*"staging log"/s;

function restore(cluster, name, options = "--time now --exact") {
  return cluster.shell(`restore_app t -n ${name} ${options}; use ${name}; full_scan`);
}

async function twinWrites(original, twin, fresh) {
  await original.stop();
  twin.copyFrom(original, true);
  await twin.start();
  await twin.shell("use t; set a s staging; backup_app t; set d s 'staging log'");
  await restore(twin, "flushed");
  await twin.stop();
  await original.start();
  await assert.rejects(original.shell("use t; set b s thursday; backup_app t"), REFUSED);
  await assert.rejects(original.shell("restore_app t -n mixed"), MIXED);
  await assert.rejects(original.shell("restore_app '*' --replace"), MIXED);
  assert.match(await restore(original, "other", "--time now --exact --writer 1"), TWIN_ROWS);
  assert.match(await restore(original, "own", "--writer 2"), /"tuesday"/);
  const beforeClaim = new Date().toISOString();
  await original.shell("claim_backup_store -b s3");
  await assert.rejects(original.shell("restore_app t -n mixed"), MIXED);
  assert.match(await restore(original, "former", "--time now --exact --writer 1"), TWIN_ROWS);
  const exact = `--time ${beforeClaim} --exact`;
  assert.match(await restore(original, "claimant", `${exact} --writer 2`), ORIGINAL_ROWS);
  await original.shell("backup_app t; use t; set c s friday");
  assert.match(
    await restore(original, "second"),
    /^(?!.*staging)(?=.*"tuesday")(?=.*"thursday").*"friday"/s,
  );
  await original.stop();
  await twin.start();
  await assert.rejects(twin.shell("use t; get a s; backup_app t"), REFUSED);
  await twin.stop();
  await fresh.start();
  await fresh.shell("create temp -p 1 -r 1");
  const lost = `${exact} --lost_cluster`;
  await assert.rejects(restore(fresh, "t", lost), MIXED);
  assert.match(await restore(fresh, "one", `${lost} --writer 1`), TWIN_ROWS);
  assert.match(await restore(fresh, "two", `${lost} --writer 2`), ORIGINAL_ROWS);
}

Deno.test(
  "A clone that starts while its original is down never gets into a restore unnoticed",
  needs("minio"),
  async (t) => {
    await using s3 = await TestS3.start("minio");
    const dir = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-clones-" }));
    await configure(dir, s3);
    const [original, elsewhere, twin, fresh] = ["original", "elsewhere", "twin", "fresh"].map((
      name,
    ) => clusterIn(dir, name));
    try {
      await original.start();
      await original.shell(
        "create t -p 1 -r 1; add_backup_policy -p nightly -a t --archive 7d; use t; set a s monday; backup_app t",
      );
      await t.step("at other addresses it is refused, and the original continues", async () => {
        await original.stop();
        elsewhere.copyFrom(original, false);
        await elsewhere.start();
        // Its leader waits for the servers at the old addresses until an operator intervenes.
        await elsewhere.shell("set_meta_level steady");
        await waitFor(
          "the clone is refused",
          () => REFUSED.test(Deno.readTextFileSync(elsewhere.servers[0].log)),
        );
        await assert.rejects(
          elsewhere.shell("query_backup_policy -p nightly"),
          /Another cluster writes/,
        );
        await original.start();
        await original.shell("use t; set a s tuesday; backup_app t; set b s wednesday");
        await assert.rejects(
          elsewhere.shell("query_backup_policy -p nightly"),
          /Another cluster writes/,
        );
        await elsewhere.stop();
        assert.match(await restore(original, "first"), /"tuesday".*"wednesday"/s);
      });
      await t.step(
        "at the same addresses it writes, and the original stops until a claim",
        () => twinWrites(original, twin, fresh),
      );
    } finally {
      await Promise.all([original, elsewhere, twin, fresh].map((cluster) => cluster.stop()));
    }
    Deno.removeSync(dir, { recursive: true });
  },
);
