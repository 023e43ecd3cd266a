// Can every server use a store? Asked before anything relies on it: a server whose file of stores lacks it, or where the
// folder is not mounted, would be noticed in the night.

import { STORE_FINE } from "../schema/messages/backup_admin_rpc.ts";
import { RemoteCommand } from "../schema/messages/meta_rpc.ts";
import { ask, type BackupState } from "./backup_state.ts";
import type { ClusterView } from "../meta/cluster_view.ts";

/** A store may be slow to answer its first question, ms. */
const ANSWER_MS = 10_000;

/** Why a store cannot be used; "" = it can, as far as meta knows. */
export function storeProblem({ stores }: ClusterView, store: string): string {
  if (stores.includes(store)) return "";
  const known = stores.length === 0
    ? "none is configured; see --backup-stores"
    : `available: ${stores.join(", ")}`;
  return `There is no repository "${store}": ${known}`;
}

/**
 * Asks every server that is alive. One that is silent has just died, or is busy: it counts only if no other answers.
 *
 * @param done With the first problem; "" = there is none
 */
export function checkStore(s: BackupState, store: string, done: (problem: string) => void): void {
  const own = storeProblem(s.view, store);
  const { nodes } = s.view;
  let left = nodes.length;
  if (own !== "" || left === 0) return done(own || "No replica server is alive");
  const problems: string[] = [];
  const silent: string[] = [];
  const end = () => {
    if (--left > 0) return;
    const isKnown = silent.length < nodes.length;
    done((isKnown ? problems : silent).sort()[0] ?? "");
  };
  for (const node of nodes) {
    const request = { command: "backup-store", args: [store] };
    ask(s, node, RemoteCommand, request, ANSWER_MS, ({ output }) => {
      if (output !== STORE_FINE) problems.push(`Server ${node} cannot use "${store}": ${output}`);
      end();
    }, ({ detail }) => {
      silent.push(`Server ${node} did not report whether it can use "${store}": ${detail}`);
      end();
    });
  }
}
