// Faults that arrive together, or while the store is still reacting to another one.

import { inParallel, sleep } from "../../../src/base/async.ts";
import { fromUtf8 } from "../../../src/base/bytes.ts";
import { CLIENT } from "../../support/faults/hosts.ts";
import { waitForSuccess } from "../../support/wait.ts";
import { evidence, type Fault, type Scene } from "./scene.ts";
import { META, STANDBY } from "./system.ts";

const targets = ["pegasus"] as const;
/** Longer than any lease or grace period. */
const SETTLED_MS = 7000;

/** Runs a command on a host. */
function runOn({ hosts }: Scene, host: string, line: string): string {
  const [program, ...args] = [...hosts.on(host), ...line.split(" ")];
  const { success, stdout, stderr } = new Deno.Command(program!, { args }).outputSync();
  if (!success) throw new Error(`${line}: ${fromUtf8(stderr)}`);
  return fromUtf8(stdout);
}

/** Slows the victim's disk, and injects the second fault once the victim is a member of no partition. */
async function whileExcluded(
  { system, disks, victim }: Scene,
  second: () => Promise<string>,
): Promise<string> {
  disks.get(victim)!.setDelay(400);
  await waitForSuccess(
    "the exclusion",
    async () =>
      (await system.admin!.listNodes()).some(({ degradation, replicas }) =>
        degradation?.state === "excluded" && replicas === 0
      ),
  );
  const found = await second();
  disks.get(victim)!.setDelay(0);
  return `${victim} was excluded; ${found}`;
}

/** The meta leader and a replica server vanish together, without closing their connections. */
async function loseMetaHost(scene: Scene): Promise<string> {
  const { system, hosts, peer, last } = scene;
  await sleep(SETTLED_MS);
  const { primaryMeta } = await system.admin!.clusterInfo();
  const lost = [primaryMeta.startsWith(`${hosts.addressOf(META)}:`) ? META : STANDBY, peer];
  const lasted = last();
  for (const host of lost) hosts.unplug(host);
  await lasted;
  const { primaryMeta: next } = await system.admin!.clusterInfo();
  for (const host of lost) runOn(scene, host, "ip link set lan up");
  return evidence(Number(next !== primaryMeta), "new meta leader");
}

/** By the name that `--only` takes. */
export const PAIRS: Readonly<Record<string, Fault>> = {
  "meta-host-lost": {
    title: "Meta leader's host lost",
    targets,
    setup: { zooKeeper: true },
    run: loseMetaHost,
  },
  "excluded-meta-host": {
    title: "Exclusion, then meta leader's host lost",
    targets,
    setup: { zooKeeper: true },
    run: (scene) => whileExcluded(scene, () => loseMetaHost(scene)),
  },
  "excluded-crash": {
    title: "Exclusion, 100 MB, then a crash",
    targets,
    run: (scene) =>
      whileExcluded(scene, async () => {
        const { system, peer, last } = scene;
        const value = "x".repeat(100_000);
        const keys = Array.from({ length: 1000 }, (_, i) => `bulk ${i}`);
        await inParallel(keys, 16, async (key) => {
          await waitForSuccess(key, () => system.client.put(key, value).then(() => true));
        });
        await Promise.all([last(), system.kill(peer)]);
        await system.start(peer);
        return `${peer} was killed`;
      }),
  },
  "io-errors": {
    title: "I/O errors on all servers for 1 s",
    targets,
    async run({ disks, last }) {
      const lasted = last();
      for (const disk of disks.values()) disk.failSyncs();
      await sleep(1000);
      for (const disk of disks.values()) disk.setDelay(0);
      await lasted;
      return evidence(
        Math.min(...disks.values().map((disk) => disk.delayedSyncs)),
        "or more syncs failed on each server",
      );
    },
  },
  "meta-disk-full": {
    title: "Meta disk full, then a restart",
    targets,
    setup: { smallDisk: META },
    async run({ system, victim, last }) {
      system.smallDisk!.fill();
      await Promise.all([last(), system.kill(victim).then(() => system.start(victim))]);
      const { details } = await system.admin!.clusterInfo();
      system.smallDisk!.free();
      return evidence(
        [...details.values()].filter((text) => text.includes("disk is full")).length,
        "full disk in cluster_info",
      );
    },
  },
  "blackout-no-meta": {
    title: "No network for 6 s, then no meta",
    targets,
    async run(scene) {
      const { hosts, servers, last } = scene;
      const lasted = last();
      for (const host of [...servers, META]) hosts.unplug(host);
      hosts.cut(META, [CLIENT, ...servers]);
      await sleep(6000);
      for (const host of [...servers, META]) runOn(scene, host, "ip link set lan up");
      await lasted;
      const dropped = hosts.droppedPackets(META);
      hosts.heal();
      return evidence(dropped, "packets to meta dropped");
    },
  },
  "large-write": {
    title: "16 MiB value at 30 Mbit/s",
    targets,
    setup: { gateway: true },
    async run(scene) {
      const { system, servers, last } = scene;
      const tc = (line: string) => servers.map((host) => runOn(scene, host, `tc ${line}`)).join();
      tc("qdisc add dev lan root tbf rate 30mbit burst 256kb latency 20ms");
      const [reply] = await Promise.all([system.gateway!.setLarge(16 << 20), last()]);
      const counts = tc("-s qdisc show dev lan").matchAll(/overlimits (\d+)/g);
      tc("qdisc del dev lan root");
      return evidence(
        counts.reduce((sum, [, count]) => sum + Number(count), 0),
        `packets delayed; SET: ${reply}`,
      );
    },
  },
  "gateway-no-meta": {
    title: "Meta outage, then a gateway restart",
    targets,
    setup: { gateway: true },
    async run({ system, last }) {
      await system.kill(META);
      await sleep(SETTLED_MS);
      const since = performance.now();
      const [, ms] = await Promise.all([
        last(),
        system.gateway!.restart().then(() => performance.now() - since),
      ]);
      await system.start(META);
      return `${META} was killed, and the gateway restarted in ${Math.round(ms)} ms`;
    },
  },
  "disk-full": {
    title: "One full disk",
    targets,
    setup: { smallDisk: "r2" },
    async run({ system, last }) {
      system.smallDisk!.fill();
      await last();
      const nodes = await system.admin!.listNodes();
      system.smallDisk!.free();
      return evidence(
        nodes.filter(({ stats }) => stats?.disks[0]?.state === "low").length,
        "server reported low disk space",
      );
    },
  },
};
