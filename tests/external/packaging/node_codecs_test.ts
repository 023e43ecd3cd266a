// The codecs' property test on Node.js, whose buffers and string functions differ from Deno's.

import assert from "node:assert/strict";
import { npmPackage } from "../../support/npm_package.ts";
import { SEED } from "../../support/seed.ts";

const PROPERTIES = new URL("../../support/codec_properties.mjs", import.meta.url);

Deno.test("on Node.js, any value is read back equal or is refused", async () => {
  const cwd = Deno.makeTempDirSync({ prefix: "pegasus-codecs-" });
  const run = async (command: string, ...args: string[]) => {
    const { code, stderr } = await new Deno.Command(command, { args, cwd }).output();
    assert.equal(code, 0, new TextDecoder().decode(stderr));
  };
  Deno.writeTextFileSync(`${cwd}/package.json`, "{}");
  await run("npm", "install", "--no-audit", "--no-fund", await npmPackage(), "fast-check@4.10.2");
  Deno.writeTextFileSync(
    `${cwd}/main.mjs`,
    `import fc from "fast-check";
    import { toCodec } from "./node_modules/@pegasus/client/dist/node/client/typed/codecs.js";
    import { checkCodecs } from "${PROPERTIES}";
    checkCodecs(fc, toCodec, ${SEED}, 2000);`,
  );
  await run("node", "main.mjs");
  Deno.removeSync(cwd, { recursive: true });
});
