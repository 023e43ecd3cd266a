// The world "backups": weeks of backup policies and point-in-time restores against servers and repositories that fail.

import { MomentWorld } from "./backups/moments.ts";
import { BackupWorld } from "./backups/world.ts";
import { Coverage } from "./coverage.ts";
import { Violation } from "./env.ts";
import { reportOf, type SimWorld } from "./seed_report.ts";

/** Restores per seed. Each takes a tenth of the time of the policies. */
const RESTORES = 5;

/** These checks throw plain errors whose message starts with the name of the rule. */
function violationOf(error: Error): Violation {
  const rule = error.message.split(":")[0]!.replaceAll(" ", "-");
  return Object.assign(new Violation(rule, error.message, {}), { stack: error.stack });
}

export const world: SimWorld = {
  required: [],
  requiredSeeds: 50,
  seedOf: (number) => `backups-${number}`,
  async run({ seed }) {
    const policies = new BackupWorld(seed);
    const restores = Array.from(
      { length: RESTORES },
      (_, i) => new MomentWorld(i === 0 ? seed : `${seed}/${i}`),
    );
    let failure: Error | undefined;
    try {
      policies.run();
      for (const restore of restores) await restore.run();
    } catch (error) {
      failure = violationOf(error as Error);
    }
    const coverage = new Coverage();
    coverage.addAll(policies.notes);
    for (const { notes } of restores) {
      coverage.addAll(Object.entries(notes).map(([end, count]) => [`restore ${end}`, count]));
    }
    const { events } = policies.time;
    const report = reportOf(seed, { events, operations: RESTORES, coverage, failure });
    return failure === undefined ? report : { ...report, tail: policies.trace };
  },
};
