// Compares a dataset build in Spark with writing Parquet from Spark and running `bulk make`.
//
//   deno run -A tests/bench/spark/main.ts [--typed] [ROWS...]
//
// With --typed, the rows have an ID, a name, a score and a timestamp instead of a key and a value.

import { makeStore } from "../../support/backup_store.ts";
import { unmet } from "../../support/requirements.ts";
import { prepareSpark, runInSpark } from "../../support/spark.ts";

const missing = unmet("spark");
if (missing !== undefined) throw new Error(missing);
const { dir } = makeStore();
try {
  prepareSpark(dir, { "spark.master": "local[2]", "spark.driver.memory": "1g" });
  Deno.copyFileSync(new URL("measure.py", import.meta.url), `${dir}/measure.py`);
  const flags = Deno.args.filter((arg) => arg === "--typed");
  const given = Deno.args.filter((arg) => arg !== "--typed");
  const sizes = given.length > 0 ? given : ["1000000", "10000000"];
  console.error(`Building datasets of ${sizes.join(" and ")} rows, which takes several minutes`);
  await runInSpark(dir, "spark-submit", ["--files", "pegasus", "measure.py", ...flags, ...sizes]);
  console.table(JSON.parse(Deno.readTextFileSync(`${dir}/results.json`)));
} finally {
  Deno.removeSync(dir, { recursive: true });
}
