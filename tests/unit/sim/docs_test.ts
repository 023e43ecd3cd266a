// Results of planted bugs can be recorded, and the replication rules that the source cites by number exist.

import assert from "node:assert/strict";
import { numberOf } from "../../sim/mutant.ts";
import { readOutcomes, writeOutcomes } from "../../sim/mutant_outcomes.ts";
import { MUTANTS } from "../../sim/mutants.ts";

const ROOT = new URL("../../../", import.meta.url);

function filesBelow(path: string): string[] {
  return [...Deno.readDirSync(new URL(path, ROOT))].flatMap(({ name, isDirectory }) =>
    isDirectory ? filesBelow(`${path}${name}/`) : [`${path}${name}`]
  );
}

Deno.test("The page keeps what became of each mutant, and takes new results", () => {
  const numbers = MUTANTS.map(numberOf);
  assert.equal(new Set(numbers).size, numbers.length, "Two mutants have the same number");
  const page = Deno.readTextFileSync(new URL("tests/sim/README.md", ROOT));
  assert.deepEqual(readOutcomes(writeOutcomes(page, MUTANTS, new Map())), readOutcomes(page));
  const found = { seeds: 7, found: true, by: "S3" };
  const missed = { seeds: 9, found: false, by: "" };
  const written = writeOutcomes(page, MUTANTS, new Map([["M1", found], ["M2", missed]]));
  assert.deepEqual(readOutcomes(written).get("M1"), found);
  assert.match(written, /\n- \*\*S3\*\*: M1 7, .*\n/);
  assert.match(written, /\n- \*\*not found\*\*: M2 9\b/);
  assert.equal(readOutcomes(written).size, readOutcomes(page).size);
});

Deno.test("Code names rules of replication.md that are there", () => {
  const text = Deno.readTextFileSync(new URL("docs/internals/replication.md", ROOT));
  /** Rules by paragraph: how many are numbered. */
  const rules = new Map<number, number>();
  for (const part of text.split("\n### §").slice(1)) {
    const numbers = [...part.matchAll(/^(\d+)\. /gm)].map(([, number]) => Number(number));
    assert.deepEqual(numbers, numbers.map((_, i) => i + 1), `§${part.slice(0, 20)} is numbered`);
    rules.set(parseInt(part), numbers.length);
  }
  const invariants = new Set([...text.matchAll(/^- \*\*(I\d+)\*\* /gm)].map(([, name]) => name));
  let count = 0;
  for (const folder of ["src/replication/", "roles/replica/", "storage/"]) {
    for (const path of filesBelow(folder).filter((name) => name.endsWith(".ts"))) {
      const code = Deno.readTextFileSync(new URL(path, ROOT));
      for (const [reference, paragraph, rule] of code.matchAll(/§(\d+)(?:\.(\d+))?/g)) {
        const known = rules.get(Number(paragraph));
        const isThere = known !== undefined && (rule === undefined || Number(rule) <= known);
        assert.ok(isThere, `${path} names ${reference}, which replication.md does not have`);
        count++;
      }
      for (const [, name] of code.matchAll(/\b(I(?:10|[1-9]))\b/g)) {
        assert.ok(invariants.has(name!), `${path} names ${name}`);
      }
    }
  }
  assert.ok(count > 50, `${count} references`);
});
