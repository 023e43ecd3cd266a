// A newest-first timeline, read page by page. The cursor is a URL-safe string, so a web server can
// hand it to the browser and any other server can continue from it.
//
//   deno run -NE docs/examples/timeline.ts [META,...]   # default: $PEGASUS_META, or 127.0.0.1:34601

import process from "node:process";
import { openCluster } from "../../src/client/mod.ts";

interface Post {
  readonly text: string;
}

/** The id keeps posts of the same millisecond apart. */
type PostKey = [at: Date, id: string];

const meta = process.argv[2] ?? process.env.PEGASUS_META ?? "127.0.0.1:34601";
const cluster = openCluster({ meta: meta.split(",") });
try {
  await cluster.admin.createTable("example_posts", { partitionCount: 4 });
  const posts = cluster.table<Post, PostKey>("example_posts", { codec: "json", keys: "ordered" });
  const author = `ada#${crypto.randomUUID()}`;
  for (let day = 1; day <= 5; day++) {
    const at = new Date(Date.UTC(2030, 0, day));
    await posts.set(author, [at, crypto.randomUUID()], { text: `day ${day}` });
  }
  let cursor: string | undefined;
  do {
    const page = await posts.list(author, { limit: 2, reverse: true, cursor });
    console.log(page.rows.map((row) => row.value.text).join(", "));
    cursor = page.cursor;
  } while (cursor !== undefined);
  const recent = await posts.list(author, { start: [new Date("2030-01-04")] });
  console.log(`${recent.rows.length} posts since January 4`);
} finally {
  await cluster.close();
}
