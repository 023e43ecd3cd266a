// A store of backups for the servers of a test, and what is done with it.

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { Err } from "../../src/base/errors.ts";
import type { Cluster, RestoreInfo, RestoreOptions } from "../../src/client/mod.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { BackupStatus, StartBackup } from "../../src/schema/messages/backup_admin_rpc.ts";
import { MARK } from "../../storage/objects/directory_store.ts";
import { readRecord, recordText } from "../../storage/objects/record_text.ts";
import type { TestCluster } from "./harness.ts";
import { waitFor } from "./wait.ts";

const WAIT_MS = 120_000;

/** A folder that outlives clusters, with the file that names it as the store `here`. */
export function makeStore(): { readonly dir: string; readonly settings: Record<string, string> } {
  const dir = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-store-" }));
  Deno.mkdirSync(`${dir}/objects`);
  Deno.writeTextFileSync(`${dir}/objects/${MARK}`, "");
  Deno.writeTextFileSync(`${dir}/stores.toml`, `[here]\nurl = "file://${dir}/objects"\n`);
  return { dir, settings: { "backup-stores": `${dir}/stores.toml` } };
}

/** Makes a backup of some tables. @returns Its number */
export async function backUp({ metas }: TestCluster, tables: string[]): Promise<number> {
  const identity = { cluster: "test", node: "", role: "client" };
  const client = new TcpRpcClient({ identity });
  try {
    const request = { tables, store: "here", consistent: true };
    const start = () =>
      client.call(metas[0]!, StartBackup, request, 10_000).catch((error) => {
        if (error.code !== Err.SERVICE_NOT_ACTIVE) throw error;
      });
    const { backup } = await waitFor("the meta leader accepts the backup", start);
    let detail = "";
    const isDone = async () => {
      const asked = { backup, table: "", parts: false };
      const { info } = await client.call(metas[0]!, BackupStatus, asked, 10_000);
      detail = `${info.state} ${info.detail}`;
      return info.state !== "running";
    };
    await waitFor(() => `The backup ends: ${detail}`, isDone, { timeoutMs: WAIT_MS });
    assert.match(detail, /^done/);
    return backup;
  } finally {
    await client.close();
  }
}

/** Rewrites the manifests of a repository as if no backup had obtained a snapshot of all partitions. */
export function markInconsistent(dir: string): void {
  const names = readdirSync(dir, { recursive: true }) as string[];
  for (const name of names.filter((one) => /\/backups\/[^/]+$/.test(one))) {
    const manifest = readRecord(Deno.readFileSync(`${dir}/${name}`), name);
    Deno.writeFileSync(`${dir}/${name}`, recordText({ ...manifest, cut: "partition" }));
  }
}

/** Runs a restore to its end. */
export async function restore(
  client: Cluster,
  options: Partial<RestoreOptions>,
): Promise<RestoreInfo> {
  let { restore, ...info } = await client.admin.restores.start({ store: "here", ...options });
  const isOver = async () => {
    info = (await client.admin.restores.status(restore))!.info;
    return info.state !== "working";
  };
  await waitFor(() => `The restore ends: ${JSON.stringify(info)}`, isOver, { timeoutMs: WAIT_MS });
  return { restore, ...info };
}
