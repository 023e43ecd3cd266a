// Commands that exclude and readmit a server by hand. See docs/operate/degraded-servers.md.

import type { Command } from "../declare.ts";
import { NODE } from "./common.ts";

const exclude: Command = {
  name: "exclude",
  changes: true,
  group: "cluster",
  brief: "Take a slow or faulty server out of the write path immediately",
  details: [
    "Its primary roles move to other servers, and it leaves every partition that has enough other",
    "members. Unlike drain, this does not wait for new replicas, so partitions are under-replicated",
    "until they are rebuilt. The exclusion lasts until readmit, even across restarts.",
  ],
  examples: ["exclude 10.0.0.1:34801"],
  positionals: [NODE],
  async run(context, args) {
    const node = args.needText("node");
    await context.ensure(() => context.admin.exclude(node, true));
    context.answer({ node }, `OK, ${node} is excluded; "nodes" shows the progress`);
  },
};

const readmit: Command = {
  name: "readmit",
  changes: true,
  group: "cluster",
  brief: "End the manual or automatic exclusion of a server",
  details: [
    "The server rejoins its partitions, and the cluster is rebalanced. It is not excluded",
    "automatically for 20 times degraded-recovery, which is 10 minutes by default.",
  ],
  examples: ["readmit 10.0.0.1:34801"],
  positionals: [NODE],
  async run(context, args) {
    const node = args.needText("node");
    await context.ensure(() => context.admin.exclude(node, false));
    context.answer({ node }, `OK, ${node} is not excluded`);
  },
};

/** See the file comment. */
export const EXCLUSION_COMMANDS: readonly Command[] = [exclude, readmit];
