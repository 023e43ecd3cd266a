// Each step of docs/internals/code-tour.md names a function of the file that it links.

import assert from "node:assert/strict";

const PAGE = new URL("../../../docs/internals/code-tour.md", import.meta.url);

Deno.test("The code tour names functions that are there", () => {
  const steps = [
    ...Deno.readTextFileSync(PAGE).matchAll(/^\d+\. \[[^\]]+\]\(([^)]+)\)\s+`([^`]+)`/gm),
  ];
  assert.ok(steps.length > 0, "The tour has no steps");
  const gone = steps.filter(([, path, name]) => {
    const code = Deno.readTextFileSync(new URL(path!, PAGE));
    return !new RegExp(`(?<![\\w#])${name}\\b`).test(code);
  });
  assert.deepEqual(gone.map(([step]) => step), []);
});
