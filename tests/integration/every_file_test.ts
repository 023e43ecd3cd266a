// Every file of a server with the only copy of a partition goes missing, is cut or changed. Whatever it was: the rows are
// served, or the replica says that it is damaged, and what other files have of them is still there for local_export.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import {
  copy,
  DURABLE,
  holdersOf,
  LAST,
  makeDirs,
  pathsIn,
  rescued,
  type Rows,
  served,
  SHARED_ONLY,
  start,
  stop,
  written,
} from "../unit/roles/offline/one_replica.ts";

/** What becomes of a file. */
const HARMS: Readonly<Record<string, (bytes: Uint8Array) => Uint8Array>> = {
  "is empty": () => new Uint8Array(0),
  "is a byte short": (bytes) => bytes.subarray(0, -1),
  "is cut in half": (bytes) => bytes.subarray(0, bytes.length >> 1),
  "has another first byte": (bytes) => flipped(bytes, 0),
  "has a flipped bit in its first quarter": (bytes) => flipped(bytes, 0.25),
  "has a flipped bit in the middle": (bytes) => flipped(bytes, 0.5),
  "has a flipped bit at its end": (bytes) => flipped(bytes, 1),
};

function flipped(bytes: Uint8Array, place: number): Uint8Array {
  const changed = bytes.slice();
  changed[Math.max(0, Math.floor(bytes.length * place) - 2)]! ^= 4;
  return changed;
}

/** Without the zeros at the end of a log that is being written. */
function usedPart(bytes: Uint8Array): Uint8Array {
  return bytes.subarray(0, bytes.findLastIndex((byte) => byte !== 0) + 1);
}

const EXPECTED = written();

/** Starts the server twice, for what one has done is found by the next. @returns What is wrong; "" = nothing. */
async function tell(dir: string, isElsewhere: (value: string) => boolean): Promise<string> {
  let reason = "";
  for (const number of [2, 3]) {
    try {
      const server = await start(dir, number);
      reason = server.problem;
      // The built addon reports a corrupt block when it is read, and not when the database is opened.
      const rows = await Promise.resolve(server.opened && served(server.opened))
        .finally(() => stop(server));
      if (rows !== undefined && differences(rows) !== "") {
        return `serves ${isCut(rows) ? CUT : differences(rows)}`;
      }
      // What was moved aside is told once, and then by its name.
      const aside = [...Deno.readDirSync(`${dir}/replicas`)].find(({ name }) => name !== "1.0");
      if (rows === undefined) reason ||= aside?.name ?? "";
      if (rows === undefined && reason === "") return "has no replica, and does not say why";
    } catch (error) {
      reason = `It does not start: ${error}`;
    }
  }
  if (reason === "") return "";
  const { rows, damage } = await rescued(dir);
  const wrong = [...EXPECTED].filter(([name, value]) => rows.get(name) !== value);
  const lost = wrong.filter(([, value]) => isElsewhere(value));
  if (lost.length > 0) return `${reason}: local_export lacks ${lost.length} rows, ${lost[0]}`;
  const isSilent = damage.length === 0 && differences(rows) !== "";
  return isSilent ? `${reason}: local_export does not say that something is missing` : "";
}

const CUT = "all but the last writes";

/** Whether only writes are missing that nothing but the newest segment of the shared log had. */
function isCut(rows: Rows): boolean {
  for (let last = SHARED_ONLY - 1; last < LAST; last++) {
    if (differences(rows, written(last)) === "") return true;
  }
  return false;
}

function differences(rows: Rows, expected = EXPECTED): string {
  const wrong = [...expected].filter(([name, value]) => rows.get(name) !== value);
  const more = [...rows.keys()].filter((name) => !expected.has(name));
  if (wrong.length + more.length === 0) return "";
  return `${wrong.length} of ${expected.size} rows wrong (${wrong[0]}), ${more.length} too many (${
    more[0]
  })`;
}

for (const end of ["crashed", "stopped"] as const) {
  Deno.test(`No damaged file costs rows that other files have, after a server has ${end}`, async () => {
    const root = Deno.makeTempDirSync({ prefix: "pegasus-every-file-" });
    const dir = `${root}/data`;
    const made = (await makeDirs(dir))[end];
    const holders = holdersOf(made);
    const newest = pathsIn(made).findLast((path) => path.startsWith("shared.0/log."));
    const problems: string[] = [];
    const attempt = async (path: string, what: string, harm: () => void) => {
      copy(made, dir);
      harm();
      // What the engine has for good is in no log that a start reads.
      const isElsewhere = (value: string) =>
        holders(value).some((other) =>
          !other.startsWith(path) && (parseInt(value.slice(1)) > DURABLE || other.endsWith(".ldb"))
        );
      const problem = await tell(dir, isElsewhere).catch((error) => `fails: ${error.stack}`);
      // A crash leaves such a log as well, with writes that were never confirmed. What is cut off is kept.
      const isLegal = path === newest && problem === `serves ${CUT}` &&
        (/missing|empty/.test(what) || existsSync(`${dir}/shared.0/torn`));
      if (problem !== "" && !isLegal) problems.push(`${path} ${what}: ${problem}`);
      Deno.removeSync(dir, { recursive: true });
    };
    if (end === "stopped") {
      const { rows, damage } = await rescued(made);
      assert.deepEqual([differences(rows), damage], ["", []], "local_export of what is whole");
    }
    await attempt("-", "nothing is damaged", () => {});
    for (const path of pathsIn(made)) {
      // Without its directory a server has no replica: meta misses it. Without shared logs it trusts none.
      if (["replicas/", "replicas/1.0/", "shared.0/"].includes(path)) continue;
      const full = `${dir}/${path}`;
      await attempt(path, "is missing", () => Deno.removeSync(full, { recursive: true }));
      const bytes = path.endsWith("/") ? [] : usedPart(Deno.readFileSync(`${made}/${path}`));
      if (bytes.length === 0) continue;
      for (const [what, change] of Object.entries(HARMS)) {
        await attempt(path, what, () => Deno.writeFileSync(full, change(bytes as Uint8Array)));
      }
    }
    Deno.removeSync(root, { recursive: true });
    assert.deepEqual(problems, []);
  });
}
