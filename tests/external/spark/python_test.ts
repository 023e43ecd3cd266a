// The adapter and the Python programs that test and measure it pass ruff and strict mypy.

import { ROOT } from "../../tools/tiers.ts";
import { needs } from "../../support/requirements.ts";
import { runInSpark } from "../../support/spark.ts";

const SOURCES = ["roles/tools/spark", "tests/external/spark", "tests/bench/spark"];
const CONFIG = "tests/external/spark/pyproject.toml";

Deno.test("the Python code passes ruff", needs("spark"), async () => {
  for (const command of [["check"], ["format", "--diff"]]) {
    await runInSpark(ROOT, "ruff", [...command, "--no-cache", "--config", CONFIG, ...SOURCES]);
  }
});

Deno.test("the Python code passes mypy", needs("spark"), async () => {
  await runInSpark(ROOT, "mypy", ["--config-file", CONFIG, ...SOURCES]);
});
