// The faults of the benchmark. Each one returns evidence that it reached its victim, and throws if it did not.

import { sleep } from "../../../src/base/async.ts";
import { FakeClock } from "../../support/fake_clock.ts";
import { starveCpu } from "../../support/faults/starve_cpu.ts";
import { CLIENT } from "../../support/faults/hosts.ts";
import { PAIRS } from "./pairs.ts";
import { evidence, type Fault, type Scene } from "./scene.ts";
import { META } from "./system.ts";

const YEAR_SECONDS = 365 * 86_400;
const SAMPLE_MS = 37;

/** Samples the state of a process while the fault lasts. */
async function whileStopped(pid: number, last: () => Promise<void>): Promise<string> {
  let [stopped, samples] = [0, 0];
  const timer = setInterval(() => {
    samples++;
    if (/\) T /.test(Deno.readTextFileSync(`/proc/${pid}/stat`))) stopped++;
  }, SAMPLE_MS);
  await last();
  clearInterval(timer);
  return evidence(stopped, `of ${samples} samples found it stopped`);
}

function crash(title: string, serverOf: (scene: Scene) => string): Fault {
  return {
    title,
    async run(scene) {
      const server = serverOf(scene);
      await Promise.all([scene.last(), scene.system.kill(server)]);
      await scene.system.start(server);
      return `${server} was killed`;
    },
  };
}

function network(title: string, inject: (scene: Scene) => void): Fault {
  return {
    title,
    async run(scene) {
      inject(scene);
      await scene.last();
      const dropped = scene.hosts.droppedPackets(scene.victim);
      scene.hosts.heal();
      return evidence(dropped, "packets dropped");
    },
  };
}

function dataDisk(title: string, fault: "hung" | "badSector", files: string, offset = 0): Fault {
  return {
    title,
    setup: { dataDisk: true },
    targets: ["pegasus"],
    async run({ system, dir, victim, last }) {
      const disk = system.dataDisk!;
      disk.inject(fault, `${dir}/${victim}/data/${files}`, offset);
      await last();
      disk.heal();
      return evidence(disk.hits, "system calls affected");
    },
  };
}

/** By the name that `--only` takes. */
export const FAULTS: Readonly<Record<string, Fault>> = {
  "none": {
    title: "No fault",
    targets: ["pegasus", "etcd-leader"],
    run: ({ last }) => last().then(() => ""),
  },
  "crash": crash("Crash", ({ victim }) => victim),
  "hang": {
    title: "Hang",
    async run({ system, victim, last }) {
      const pid = system.pidOf(victim);
      Deno.kill(pid, "SIGSTOP");
      return await whileStopped(pid, last).finally(() => Deno.kill(pid, "SIGCONT"));
    },
  },
  "host-lost": network(
    "Host lost",
    ({ hosts, victim, servers }) => hosts.cut(victim, [META, CLIENT, ...servers]),
  ),
  "slow-disk": {
    title: "Syncs take 400 ms",
    async run({ disks, victim, last }) {
      const disk = disks.get(victim)!;
      disk.setDelay(400);
      await last();
      disk.setDelay(0);
      return evidence(disk.delayedSyncs, "syncs delayed");
    },
  },
  "hung-disk": dataDisk("Hung data disk", "hung", "*"),
  "bad-sector": dataDisk("A bad sector in each SST file", "badSector", "*.ldb", 8192),
  "cpu": {
    title: "10% of the CPU",
    async run({ system, victim, last }) {
      const pid = system.pidOf(victim);
      const end = starveCpu(pid, 0.1);
      return await whileStopped(pid, last).finally(end);
    },
  },
  "packet-loss": network("10% packet loss", ({ hosts, victim }) => hosts.losePackets(victim, 10)),
  "large-packets": network(
    "Large packets dropped",
    ({ hosts, victim }) => hosts.dropLargePackets(victim, 1200),
  ),
  "partial": network("One link cut", ({ hosts, victim, peer }) => hosts.cut(victim, [peer])),
  "meta-outage": { ...crash("Meta outage", () => META), targets: ["pegasus"] },
  "clock-step": {
    title: "Clock a year ahead",
    setup: { movesClock: true },
    // Go reads the clock without the C library, so libfaketime cannot move etcd's.
    targets: ["pegasus"],
    async run({ system, last }) {
      const { fake, offsetSeconds } = system.clock!;
      fake.set(YEAR_SECONDS);
      await Promise.all([last(), sleep(FakeClock.seenMs)]);
      const days = Math.round(await offsetSeconds() / 86_400);
      fake.set(0);
      return evidence(days, "days ahead in its HTTP Date header");
    },
  },
  "rolling-restart": {
    title: "Rolling restart",
    targets: ["pegasus", "etcd-leader"],
    async run({ system, last }) {
      const lasted = last();
      for (const server of system.servers) {
        await system.stop(server);
        await system.start(server);
        await system.waitUntilHealthy();
      }
      await lasted;
      return `${system.servers.length} servers restarted`;
    },
  },
  ...PAIRS,
};
