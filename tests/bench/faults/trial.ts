// One fault in one new cluster. This is the first process of a sandbox, so every server ends when it exits. It takes a
// Trial as JSON, and writes the Result into the trial's directory.

import { sleep } from "../../../src/base/async.ts";
import { Hosts } from "../../support/faults/hosts.ts";
import { SlowDisk } from "../../support/faults/slow_disk.ts";
import { startEtcd } from "./etcd.ts";
import { FAULTS } from "./faults.ts";
import type { Target } from "./scene.ts";
import { Load } from "./load.ts";
import { startPegasus } from "./pegasus.ts";
import { figuresOf, type Result } from "./report.ts";
import { META, STANDBY } from "./system.ts";

const WARM_UP_MS = 2000;
const ERRORS_SHOWN = 3;

export interface Trial {
  readonly fault: string;
  readonly target: Target;
  readonly dir: string;
  readonly servers: number;
  readonly seconds: number;
  readonly recoverySeconds: number;
  readonly rate: number;
  readonly objectiveMs: number;
}

async function run(trial: Trial): Promise<Result> {
  const { fault, target, dir } = trial;
  const servers = Array.from({ length: trial.servers }, (_, i) => `r${i + 1}`);
  const disks = new Map<string, SlowDisk>();
  for (const name of servers) disks.set(name, await SlowDisk.create(`${dir}/${name}.sync`));
  const site = { dir, servers, disks, hosts: new Hosts([META, STANDBY, ...servers]) };
  const system = target === "pegasus"
    ? await startPegasus(site, FAULTS[fault]!.setup ?? {})
    : await startEtcd(site, target === "etcd-leader" ? "leader" : "follower");
  const load = new Load(system.client);
  const stop = new AbortController();
  const running = load.run(trial.rate, stop.signal);
  await sleep(WARM_UP_MS);
  const [victim, peer] = await system.victims();
  const period = { start: 0, faultEnd: 0, end: 0 };
  const last = async () => {
    period.start = performance.now();
    await sleep(1000 * trial.seconds);
    period.faultEnd = performance.now();
  };
  const evidence = await FAULTS[fault]!.run({ ...site, system, victim, peer, last });
  await sleep(1000 * trial.recoverySeconds);
  period.end = period.start + 1000 * Math.floor((performance.now() - period.start) / 1000);
  stop.abort();
  await running;
  for (const [message, count] of [...load.errors].slice(0, ERRORS_SHOWN)) {
    console.error(`${fault}, ${target}: ${count} times: ${message}`);
  }
  const figures = figuresOf(load.samples, period, trial.objectiveMs);
  return { fault, target, ...figures, evidence, violations: await load.verify() };
}

if (import.meta.main) {
  const trial: Trial = JSON.parse(Deno.args[0]!);
  Deno.writeTextFileSync(`${trial.dir}/result.json`, JSON.stringify(await run(trial)));
  Deno.exit(0);
}
