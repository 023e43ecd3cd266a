// Feast sends each materialization as two pipelines, and reads no reply before it has sent all commands.

import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { needs, PROGRAMS } from "../../support/requirements.ts";
import { compareWithRedis } from "./stores.ts";

const ENTITIES = Number(Deno.env.get("TEST_ENTITIES") ?? 2_000_000);
const SCRIPT = fileURLToPath(new URL("feature_store.py", import.meta.url));

async function materialize(address: string): Promise<unknown> {
  const args = ["-B", SCRIPT, address, String(ENTITIES)];
  const { success, stdout, stderr } = await new Deno.Command(PROGRAMS.feast.files[0]!, { args })
    .output();
  const [output, errors] = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes));
  assert.ok(success, errors.slice(-3000));
  return JSON.parse(output.trim().split("\n").at(-1)!);
}

Deno.test(
  "Feast stores the same features as on Redis",
  needs("feast", "redis"),
  (test) => compareWithRedis(test, { command: "hset", calls: ENTITIES / 4 }, materialize),
);
