// What stands in package.json beside other places, because npm reads nothing else.

import assert from "node:assert/strict";
import { VERSION } from "../../../roles/process/version.ts";

const text = (path: string) => Deno.readTextFileSync(new URL(`../../../${path}`, import.meta.url));

Deno.test("package.json has the project's version, and those of the packages that the client imports", () => {
  const { version, dependencies } = JSON.parse(text("package.json"));
  assert.equal(version, VERSION);
  const imported = ["src/schema/codec/codec.ts", "src/client/geo/cells.ts"].map((path) => {
    const [, name, wanted] = /"npm:(\w+)@([\d.]+)/.exec(text(path))!;
    return [name, wanted];
  });
  assert.deepEqual(dependencies, Object.fromEntries(imported));
});
