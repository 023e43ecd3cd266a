// The browser of the tests itself: what it writes down goes with it, however it ends.

import assert from "node:assert/strict";
import { PICTURES, withBrowser } from "../../support/browser.ts";
import { needs } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";

/** The processes of the browser whose files are in a folder, itself first. */
function processesIn(folder: string): number[] {
  const { stdout } = new Deno.Command("ps", { args: ["-eo", "pid=,args="] }).outputSync();
  const lines = new TextDecoder().decode(stdout).split("\n");
  return lines.filter((line) => line.includes(`=${folder}/`))
    .sort((a, b) => Number(a.includes("--type=")) - Number(b.includes("--type=")))
    .map((line) => Number.parseInt(line));
}

Deno.test(
  "A browser that is killed leaves nothing in the temporary folder",
  needs("chromium"),
  async () => {
    const before = Deno.env.get("TMPDIR");
    const folder = Deno.makeTempDirSync({ prefix: "web" });
    Deno.env.set("TMPDIR", folder);
    try {
      await withBrowser(async (open) => {
        const { page } = await open();
        const closed = page.waitForEvent("close");
        Deno.kill(processesIn(folder)[0]!, "SIGKILL");
        await closed;
      });
      const left = () =>
        [...Deno.readDirSync(folder)].map(({ name }) => `${folder}/${name}`)
          .filter((path) => path !== PICTURES);
      // The library removes its own a moment later.
      await waitFor(() => processesIn(folder).length === 0 && left().length === 0);
      assert.deepEqual(left(), []);
    } finally {
      if (before === undefined) Deno.env.delete("TMPDIR");
      else Deno.env.set("TMPDIR", before);
      Deno.removeSync(folder, { recursive: true });
    }
  },
);
