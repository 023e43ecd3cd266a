// `pegasus meta --export FILE` and `--import FILE`: the state of meta out of a store and into another one, while
// no meta server runs on it. See docs/operate/disaster-recovery.md, "Moving the metadata store".

import { messageOf } from "../../src/base/errors.ts";
import { loadSettings } from "../../src/config/load.ts";
import type { Settings } from "../../src/config/settings.ts";
import { CLUSTER_PATH } from "../../src/meta/state/stored.ts";
import { openCoordinator } from "./meta_store.ts";
import { decodeState, encodeState } from "./state_file.ts";
import { OWNER_ROOT, readStableTree, writeTree } from "./state_tree.ts";
import { processEnvironment } from "../process/environment.ts";
import { readText } from "../process/saved_text.ts";
import { createPrivateFile } from "../../storage/fs/durable_file.ts";

/** What is asked for. */
export interface StateAction {
  readonly kind: "export" | "import";
  readonly file: string;
  /** The flags that are settings. */
  readonly rest: readonly string[];
}

/** The flag --export or --import among the words of a meta server; `undefined` if there is none. */
export function stateAction(args: readonly string[]): StateAction | undefined {
  for (const [index, word] of args.entries()) {
    const match = /^--(export|import)(?:=(.*))?$/.exec(word);
    if (match === null) continue;
    const next = args[index + 1] ?? "";
    // A flag that follows is no file: the file was left out.
    const isNext = match[2] === undefined && !next.startsWith("-");
    const file = isNext ? next : match[2] ?? "";
    const rest = args.filter((_, at) => at !== index && !(isNext && at === index + 1));
    return { kind: match[1] as StateAction["kind"], file, rest };
  }
  return undefined;
}

/** Does it. @returns The exit code */
export async function runStateAction({ kind, file, rest }: StateAction): Promise<number> {
  const loaded = loadSettings("meta", rest, readText, processEnvironment());
  if (loaded.kind !== "settings" || file === "") {
    const problems = loaded.kind === "invalid"
      ? loaded.problems
      : [`Flag "--${kind}" requires a file: use --${kind}=FILE`];
    for (const problem of problems) console.error(problem);
    return 2;
  }
  try {
    const run = kind === "export" ? exportTo : importFrom;
    console.log(await run(loaded.settings, file));
    return 0;
  } catch (error) {
    console.error(`Cannot ${kind}: ${messageOf(error)}`);
    return 1;
  }
}

async function exportTo(settings: Settings, file: string): Promise<string> {
  const coordinator = await openCoordinator(settings, () => {});
  try {
    const nodes = await readStableTree(coordinator);
    if (!nodes.some(({ path }) => path === CLUSTER_PATH)) {
      throw new Error(`${coordinator.description} contains no cluster metadata`);
    }
    const exportedAt = new Date().toISOString();
    const pieces = await encodeState({ cluster: settings.process.cluster, exportedAt, nodes });
    // It holds the verifiers of users' passwords.
    createPrivateFile(file, pieces.join(""));
    return `Wrote ${nodes.length} nodes of ${coordinator.description} to "${file}"`;
  } finally {
    await coordinator.close();
  }
}

async function importFrom(settings: Settings, file: string): Promise<string> {
  const { cluster, exportedAt, nodes } = decodeState(readText(file));
  const own = settings.process.cluster;
  if (cluster !== own) {
    throw new Error(`"${file}" belongs to cluster "${cluster}", not "${own}"; see --cluster`);
  }
  const coordinator = await openCoordinator(settings, () => {});
  try {
    await writeTree(coordinator, own, nodes.filter(({ path }) => path !== OWNER_ROOT));
    return `Wrote ${nodes.length} nodes of ${exportedAt} into ${coordinator.description}`;
  } finally {
    await coordinator.close();
  }
}
