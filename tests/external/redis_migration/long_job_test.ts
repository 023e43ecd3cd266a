// `pegasus migrate` on a real terminal, in the background, and with output that cannot be written.

import assert from "node:assert/strict";
import { MAIN } from "../../support/program.ts";
import { needs } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";
import { setUp } from "./support.ts";

const LOCK = "pegasus:migrate:all:lock";

/** An interactive bash on a pseudo-terminal, in which $MIGRATE is the command. */
function openTerminal({ redis, source, target, to }) {
  const MIGRATE = [
    Deno.execPath(),
    "run -q -A",
    MAIN,
    "migrate --replace --from",
    redis.address,
    ...to,
  ].join(" ");
  const child = new Deno.Command("script", {
    args: ["-qfc", "bash --norc -i", "/dev/null"],
    env: { MIGRATE, HISTFILE: "/dev/null" },
    stdin: "piped",
    stdout: "piped",
  }).spawn();
  let [screen, pid, isOpen] = ["", 0, true];
  const reading = (async () => {
    for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) screen += text;
  })();
  const keyboard = child.stdin.getWriter();
  const close = async () => {
    if (!isOpen) return;
    isOpen = false;
    child.kill("SIGKILL");
    await Promise.allSettled([child.status, reading, keyboard.close()]);
  };
  return {
    close,
    type: (text: string) => keyboard.write(new TextEncoder().encode(text)),
    shows: (pattern: RegExp) =>
      waitFor(() => `${pattern} in ${screen}`, () => pattern.test(screen)),
    text: () => screen,
    async follows() {
      const value = await source.one("INCR", "counter");
      await target.until("GET counter", new RegExp(`^${value}$`));
      pid = Number((await target.one("GET", LOCK)).split(" ")[1]);
    },
    finish: () => Deno.kill(pid, "SIGUSR2"),
    async [Symbol.asyncDispose]() {
      const owner = await target.one("GET", LOCK);
      await close();
      if (owner) Deno.kill(Number(owner.split(" ")[1]), "SIGKILL");
    },
  };
}

Deno.test(
  "migrate: only an Enter after the prompt finishes it, and a stopped terminal does not block it",
  needs("redis"),
  async () => {
    await using test = await setUp("redis");
    await using terminal = openTerminal(test);
    await terminal.type("$MIGRATE; echo code=$?\n\n\n");
    await terminal.shows(/Enter is ignored[^]*Ready to switch/);
    // After Ctrl-S, the reconnection's messages cannot be written.
    await terminal.type("\x13");
    await test.source.one("CLIENT", "KILL", "TYPE", "replica");
    await terminal.follows();
    await terminal.type("\x11");
    await terminal.shows(/Resuming[^]*Ready to switch/);
    assert.doesNotMatch(terminal.text(), /Finishing/);
    await terminal.type("\n");
    await terminal.shows(/Done: [^]*code=0/);
  },
);

Deno.test(
  "migrate: it survives a full log, a closed pipe, the background and a closed terminal",
  needs("redis"),
  async () => {
    await using test = await setUp("redis");
    await using terminal = openTerminal(test);
    await terminal.type("nohup $MIGRATE --finish >/dev/full; echo full=$?\n");
    await terminal.shows(/full=0/);
    await terminal.type("$MIGRATE --finish 2>&1 | true; echo pipe=${PIPESTATUS[0]}\n");
    await terminal.shows(/pipe=0/);
    await terminal.type("$MIGRATE &\n\n");
    await terminal.shows(/Ready to switch/);
    await terminal.follows();
    await terminal.close();
    await terminal.follows();
    terminal.finish();
    await test.target.until("KEYS *", /^counter$/);
  },
);
