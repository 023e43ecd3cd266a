// A restore beside others, over servers that take as long as they have blocks to write.

import assert from "node:assert/strict";
import { WriteWindow } from "../../../../../../roles/replica/services/restore/part_work.ts";

Deno.test("write window: it grows while writes are quick, and a busy cluster gets one block at a time, with pauses", () => {
  const window = new WriteWindow();
  assert.equal(window.width, 1);
  for (let i = 0; i < 50; i++) assert.equal(window.took(5), 0);
  assert.equal(window.width, 8);
  // Each block that is on its way makes the others wait.
  const widths = Array.from({ length: 200 }, () => {
    window.took(15 * window.width);
    return window.width;
  });
  assert.ok(widths.slice(10).every((width) => width >= 1 && width <= 4), `${widths}`);
  for (let i = 0; i < 5; i++) window.took(400);
  assert.equal(window.width, 1);
  assert.equal(window.took(400), 400, "half of the time is for others");
  assert.equal(window.took(60_000), 1000);
});
