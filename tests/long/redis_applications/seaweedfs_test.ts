// The filer of SeaweedFS keeps each entry in a string, and the names in each directory in a sorted set.

import assert from "node:assert/strict";
import { freePorts, PeerGroup } from "../../../roles/tools/bench/peers/processes.ts";
import { needs } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";
import { compareWithRedis } from "./stores.ts";

const CLIENTS = 8;
const FILES = 150;

async function startFiler(group: PeerGroup, store: string): Promise<string> {
  const toml = `[redis2]\nenabled = true\naddress = "${store}"\n`;
  await Deno.writeTextFile(`${group.dir}/filer.toml`, toml);
  const ports = await freePorts(6);
  const portFlags = ["master", "volume", "filer"].flatMap((role, i) => [
    `-${role}.port=${ports[2 * i]}`,
    `-${role}.port.grpc=${ports[2 * i + 1]}`,
  ]);
  group.start("weed", [
    `-config_dir=${group.dir}`,
    "server",
    "-filer",
    "-ip=127.0.0.1",
    "-ip.bind=127.0.0.1",
    "-master.telemetry=false",
    "-master.volumeSizeLimitMB=64",
    "-volume.max=20",
    `-dir=${group.dir}`,
    ...portFlags,
  ], "weed");
  const url = `http://127.0.0.1:${ports[4]}`;
  const isReady = () => request("PUT", `${url}/ready`, "x").then(() => true, () => false);
  await waitFor("the filer", isReady, { timeoutMs: 180_000 });
  return url;
}

async function request(method: string, url: string, body?: string): Promise<string> {
  const response = await fetch(url, { method, body, headers: { accept: "application/json" } });
  const text = await response.text();
  assert.ok(response.ok, `${method} ${url}: ${response.status} ${text}`);
  return text;
}

/** Creates, replaces, moves and deletes files, and records in `model` what must remain. */
async function changeFiles(url: string, client: number, model: Map<string, string>) {
  for (let i = 0; i < FILES; i++) {
    const name = `${client}-${i}.txt`;
    let path = `/files/d${i % 5}/${name}`;
    let content = `${name} `.repeat(1 + i);
    await request("PUT", url + path, content);
    if (i % 3 === 0) await request("PUT", url + path, content += "again");
    if (i % 4 === 0) {
      const from = path;
      await request("POST", `${url}${path = `/files/moved/${name}`}?mv.from=${from}`);
    }
    if (i % 7 === 0) await request("DELETE", url + path);
    else model.set(path, content);
  }
  for (let i = 0; i < 10; i++) await request("PUT", `${url}/files/t${client}/sub/${i}`, "x");
  await request("DELETE", `${url}/files/t${client}?recursive=true`);
}

/** Lists a directory page by page, and reads every file below it. */
async function readTree(url: string, directory: string, found: Map<string, string>) {
  for (let last = "", hasMore = true; hasMore;) {
    const page = JSON.parse(
      await request("GET", `${url}${directory}/?limit=50&lastFileName=${last}`),
    );
    for (const { FullPath: path, Mode: mode } of page.Entries ?? []) {
      if (mode >= 2 ** 31) await readTree(url, path, found);
      else found.set(path, await request("GET", url + path));
    }
    [last, hasMore] = [page.LastFileName, page.ShouldDisplayLoadMore];
  }
}

async function runFiler(store: string): Promise<unknown> {
  const group = new PeerGroup("seaweedfs");
  try {
    const url = await startFiler(group, store);
    const [model, found] = [new Map<string, string>(), new Map<string, string>()];
    await request("PUT", `${url}/files/moved/first`, "x");
    model.set("/files/moved/first", "x");
    await Promise.all(Array.from({ length: CLIENTS }, (_, i) => changeFiles(url, i, model)));
    await readTree(url, "/files", found);
    assert.deepEqual(found, model);
    return found;
  } finally {
    await group.stop();
  }
}

Deno.test(
  "The filer of SeaweedFS keeps the same files as on Redis",
  needs("weed", "redis"),
  (test) => compareWithRedis(test, { command: "zadd", calls: CLIENTS * FILES / 3 }, runFiler),
);
