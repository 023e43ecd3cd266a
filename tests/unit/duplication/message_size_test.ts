// However narrow a line is, messages become so small that it carries them in time, and large again when it can.

import assert from "node:assert/strict";
import { MessageSize } from "../../../src/duplication/stream.ts";

/** Sends messages over a line. @returns Their sizes, and how many were given up after 10 s. */
function send(size: MessageSize, bytesPerSecond: number, messages: number) {
  const sizes: number[] = [];
  let lost = 0;
  for (let i = 0; i < messages; i++) {
    const { bytes } = size;
    const ms = Math.min(10_000, 50 + (bytes / bytesPerSecond) * 1000);
    if (ms === 10_000) lost++;
    sizes.push(bytes);
    size.learn(bytes, ms, ms < 10_000);
  }
  return { sizes, lost };
}

Deno.test("MessageSize finds what a narrow line carries, and what a wide one does", () => {
  for (const bytesPerSecond of [8 * 1024, 100_000, 500_000]) {
    const size = new MessageSize();
    const { sizes, lost } = send(size, bytesPerSecond, 30);
    assert.ok(lost <= 3, `${lost} lost with ${bytesPerSecond}`);
    const seconds = sizes.slice(10).map((bytes) => bytes / bytesPerSecond);
    assert.ok(Math.max(...seconds) < 4 && Math.min(...seconds) > 0.2, seconds.join());
    send(size, 100e6, 10);
    assert.equal(size.bytes, 1024 * 1024);
  }
});

Deno.test("MessageSize takes neither small messages nor quick refusals for a wide line", () => {
  const size = new MessageSize();
  size.learn(size.bytes, 10_000, false);
  const { bytes } = size;
  for (let i = 0; i < 10; i++) {
    size.learn(100, 50, true);
    size.learn(bytes, 50, false);
  }
  assert.equal(size.bytes, bytes);
});
