// Lists the best players of a game without sorting. The rows of a hash key are stored in the order
// of their sort keys, so the sort key of the ranking begins with the score.
//
//   deno run -NE docs/examples/leaderboard.ts [META,...]   # default: $PEGASUS_META, or 127.0.0.1:34601

import process from "node:process";
import { type Cluster, openCluster } from "../../src/client/mod.ts";

function leaderboard(cluster: Cluster, game: string) {
  const scores = cluster.table<number>("example_scores", { codec: "json" });
  const ranking = cluster.table<null, [score: number, player: string]>("example_ranking", {
    codec: "json",
    keys: "ordered",
  });
  return {
    /** Records a score if it is the player's best. */
    submit: (player: string, score: number) =>
      cluster.transact(async (tx) => {
        const best = await tx.table(scores).get(game, player);
        if (best !== undefined && best >= score) return;
        if (best !== undefined) tx.table(ranking).del(game, [best, player]);
        tx.table(ranking).set(game, [score, player], null);
        tx.table(scores).set(game, player, score);
      }),

    async top(limit: number) {
      const { rows } = await ranking.list(game, { limit, reverse: true });
      return rows.map(({ sortKey: [score, player] }) => ({ player, score }));
    },
  };
}

const meta = process.argv[2] ?? process.env.PEGASUS_META ?? "127.0.0.1:34601";
const cluster = openCluster({ meta: meta.split(",") });
try {
  await cluster.admin.createTable("example_scores", { partitionCount: 4 });
  await cluster.admin.createTable("example_ranking", { partitionCount: 4 });
  const board = leaderboard(cluster, `chess-${crypto.randomUUID()}`);
  const scores = [["ada", 120], ["bob", 80], ["eve", 200], ["bob", 150], ["ada", 90]] as const;
  await Promise.all(scores.map(([player, score]) => board.submit(player, score)));
  for (const { player, score } of await board.top(3)) console.log(`${player} ${score}`);
} finally {
  await cluster.close();
}
