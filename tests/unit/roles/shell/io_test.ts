// What the shell hears of the terminal it runs in.

import assert from "node:assert/strict";

/** Presses Ctrl-C as `deno task` passes it on: two signals at once. Prints how often the shell heard it. */
const PROGRAM = `
const { terminalIo } = await import(${
  JSON.stringify(import.meta.resolve(
    "../../../../roles/shell/io.ts",
  ))
});
let [heard, signals, wake] = [0, 0, () => {}];
terminalIo().onInterrupt(() => heard++);
Deno.addSignalListener("SIGINT", () => (signals++, wake()));
const press = async () => {
  const came = new Promise((resolve) => wake = resolve);
  Deno.kill(Deno.pid, "SIGINT");
  await came;
};
// The clock stands still, so both signals arrive at the same time on any machine.
performance.now = () => 1000;
await press();
await press();
console.log(heard);
Deno.exit(0);
`;

Deno.test("Ctrl-C that comes twice, as from `deno task`, is one for the shell", async () => {
  const args = ["eval", "--no-check", "--ext=ts", PROGRAM];
  const { stdout, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
  const decoder = new TextDecoder();
  assert.equal(decoder.decode(stdout), "1\n", decoder.decode(stderr));
});
