// The errors of `pegasus bulk make` name their cause, and a dataset may have any name.

import assert from "node:assert/strict";
import { makeStore } from "../../../../support/backup_store.ts";
import { MAIN } from "../../../../support/program.ts";

Deno.test("bulk make names an absent column, points to --redis, and accepts a dataset named keys", async () => {
  const { dir } = makeStore();
  const make = async (file: string, content: string, output: string, ...flags: string[]) => {
    Deno.writeTextFileSync(`${dir}/${file}`, content);
    const { code, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", MAIN, "bulk", "make", `--input=${dir}/${file}`, "--partitions=1"]
        .concat(`--stores=${dir}/stores.toml`, `--output=here/bulk/${output}`, flags),
    }).output();
    return `${code} ${new TextDecoder().decode(stderr)}`;
  };
  const columns = "--columns=user_id=hash_key,features=value";
  const absent = /^1 .*--columns names "user_id".*lacks; it has "USER_ID"/s;
  assert.match(await make("a.csv", "USER_ID,FEATURES\nu1,a\nu2,b\n", "a", columns), absent);
  assert.match(await make("a.jsonl", '{"USER_ID":"u","features":"a"}\n', "a", columns), absent);
  const row = (bytes: number) => `{"hash_key":"h","value":"${"v".repeat(bytes)}"}\n`;
  assert.match(await make("a.jsonl", row(2_000_000), "a"), /^1 .*add --redis/s);
  for (const name of ["keys", "next"]) assert.match(await make("a.jsonl", row(1), name), /^0 /);
  Deno.removeSync(dir, { recursive: true });
});
