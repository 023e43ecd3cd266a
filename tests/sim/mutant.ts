// What a deliberate bug is: exact replacements in a copy of the tree. The bugs are in mutants.ts.

import type { FaultRates } from "./swarm.ts";

/** What becomes of one file. */
export interface Planting {
  readonly file: string;
  readonly edits: readonly (readonly [from: string, to: string])[];
}

/** One deliberate bug. */
export interface Mutant extends Planting {
  /** Begins with the number that README.md names. */
  readonly name: string;
  /** A second line of defence that would hide the bug. */
  readonly also?: Planting;
  /** The bug needs metas that hear of ended processes. */
  readonly ends?: boolean;
  /** The bug needs partitions that become two. */
  readonly splits?: boolean;
  /** The bug needs tables from outside. */
  readonly loads?: boolean;
  /** The bug is in how meta makes and keeps backups, which has a world of its own. */
  readonly backups?: boolean;
  /** The bug needs a table in two clusters, which have a world of their own. */
  readonly regions?: boolean;
  /** The bug is where two features meet, which have a world of their own. */
  readonly together?: boolean;
  /** The bug needs the combined simulation to run only transactions. */
  readonly transactions?: boolean;
  /** The bug needs a named subscription. */
  readonly follows?: boolean;
  /** The bug needs cuts. */
  readonly cuts?: boolean;
  /** The bug needs a kind of fault that most seeds lack. */
  readonly often?: keyof FaultRates;
  /** A file of unit tests finds it, where no world of the simulator goes. */
  readonly test?: string;
  /** Text in the name of the test that finds it, if the others in the file take long. */
  readonly filter?: string;
}

/** As "M1". */
export function numberOf({ name }: Mutant): string {
  return name.slice(0, name.indexOf(" "));
}

/** Everything that a mutant changes. */
export function plantingsOf(mutant: Mutant): Planting[] {
  return mutant.also === undefined ? [mutant] : [mutant, mutant.also];
}
