// A server without the built storage engine works beside the others, and says so wherever an operator looks.

import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { openCluster } from "../../src/client/mod.ts";
import { builtAddon } from "../support/addons.ts";
import { withCluster } from "../support/harness.ts";
import { needs } from "../support/requirements.ts";

Deno.test("A replica server without the built engine does not start, unless it belongs to a onebox", async () => {
  // The addon is looked for beside the sources, so a copy of them has none.
  const dir = Deno.makeTempDirSync();
  try {
    const root = new URL("../..", import.meta.url).pathname;
    for (const name of ["src", "roles", "storage", "deno.json", "deno.lock", "package.json"]) {
      cpSync(`${root}/${name}`, `${dir}/${name}`, { recursive: true });
    }
    const { PEGASUS_ENGINE_ADDON: _, ...env } = Deno.env.toObject();
    const run = async (...args) => {
      const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
        args: ["run", "-q", "-A", "roles/main.ts", ...args],
        ...{ cwd: dir, env, clearEnv: true },
      }).output();
      return { code, text: new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr) };
    };
    const flags = ["--listen=127.0.0.1:0", "--http=none", "--meta=127.0.0.1:1", "--data-dir=r"];
    const refused = await run("replica", ...flags);
    assert.equal(refused.code, 1, refused.text);
    assert.match(refused.text, /has not been built.*wrong results.*pegasus engine/);
    env.PEGASUS_ENGINE_ADDON = "published";
    assert.equal((await run("replica", ...flags)).code, 1, "selecting it is no permission");
    delete env.PEGASUS_ENGINE_ADDON;
    const started = await run("onebox", "start", "--detach", "--replicas=1", "--port-base=0");
    await run("onebox", "stop");
    assert.equal(started.code, 0, started.text);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});

Deno.test(
  "The log, a metric and cluster_info name a server on the published addon",
  needs(builtAddon),
  async () => {
    const through = (name) => name === "r2" ? ["env", "PEGASUS_ENGINE_ADDON=published,any"] : [];
    await withCluster({ replicas: 2, through }, async (cluster) => {
      await cluster.createTable("t", 2, 2);
      await using client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
      await client.table("t").set("h", "s", "v");
      const { details } = await client.admin.clusterInfo();
      assert.match(
        details.get("storage_engine"),
        new RegExp(`^not built on ${cluster.addressOf("r2")}; .*pegasus engine`),
      );
      assert.equal(details.has("warning"), false);
      for (const [name, value] of [["r1", 0], ["r2", 1]]) {
        const metrics = await (await fetch(`http://${cluster.httpOf(name)}/metrics`)).text();
        assert.match(metrics, new RegExp(`^pegasus_engine_published_addon\\S* ${value}$`, "m"));
        assert.equal(
          /WARN.*published LevelDB addon.*pegasus engine/.test(cluster.outputOf(name)),
          value === 1,
        );
      }
    });
  },
);
