// How far an archive is known to be whole, where mutations were lost and others have their numbers.

import assert from "node:assert/strict";
import { Coverage } from "../../../src/backup/points/coverage.ts";

const NAME = "1.0";
/** Mutations of a history that began so much later have later times, microseconds. */
const place = (decree: number, later = 0) => ({ decree, timestampUs: 1000 * decree + later });

function section(first: number, last: number, later = 0, after = later) {
  const [begin, end] = [place(first, later), place(last, later)];
  const about = { partition: NAME, offset: 0, bytes: 0, sha256: "" };
  const times = { firstUs: begin.timestampUs, lastUs: end.timestampUs };
  return { first, last, ...times, afterUs: place(first - 1, after).timestampUs, ...about };
}

/** Everything up to 30 is archived from a backup at 10 on; then 21 to 30 are lost. */
function archived(): Coverage {
  const coverage = new Coverage();
  coverage.begin(NAME, place(10));
  coverage.take({ sections: [section(11, 25), section(26, 30)], holes: [] });
  assert(coverage.reaches(NAME, place(30)) && !coverage.isBroken(NAME));
  return coverage;
}

Deno.test("Another history breaks the line, wherever its mutations begin, until a backup of it", () => {
  const LATER = 1_000_000;
  const others = [section(21, 25, LATER, 0), section(21, 40, LATER, 0), section(31, 35, LATER)];
  for (const other of others) {
    const coverage = archived();
    // What the new primary took over is the same.
    coverage.take({ sections: [section(11, 20)], holes: [] });
    assert(!coverage.isBroken(NAME));
    coverage.take({ sections: [other], holes: [] });
    assert(coverage.isBroken(NAME));
    assert(!coverage.reaches(NAME, place(22, LATER)));
    for (const decree of [24, 50]) {
      const next = archived();
      next.take({ sections: [other], holes: [] });
      next.begin(NAME, place(decree, LATER));
      assert(!next.isBroken(NAME));
      // Bundles from before are read again.
      const old = [section(11, 25), section(26, 30), other];
      next.take({ sections: [...old, section(decree + 1, 60, LATER)], holes: [] });
      assert(next.reaches(NAME, place(60, LATER)) && !next.isBroken(NAME));
    }
  }
});

Deno.test("A cut of another history is not reached by mutations that were lost", () => {
  const coverage = archived();
  assert(coverage.reaches(NAME, place(20)));
  assert(!coverage.reaches(NAME, place(24, 1_000_000)));
  assert(coverage.isBroken(NAME));
});
