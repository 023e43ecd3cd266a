// Records what a Redis answers to commands.txt, as replies.txt: `deno run -A record.ts 127.0.0.1:6379`. It removes all keys
// there. Each command is followed by its answer under HELLO 2, and by that under HELLO 3 if it is another one.

import { RawClient } from "../raw_client.ts";

const here = new URL(".", import.meta.url);
const lines = Deno.readTextFileSync(new URL("commands.txt", here)).split("\n");

/** The answers to all lines, in one version of the protocol. */
export async function answers(address: string, version: number): Promise<string[]> {
  using client = await RawClient.connect(address);
  const all: string[] = [];
  for (const line of lines) {
    const isTitle = line.startsWith("#");
    if (isTitle) {
      await client.say(`HELLO ${version}`);
      await client.say("FLUSHALL");
    }
    all.push(isTitle || line === "" ? "" : await client.say(line));
  }
  return all;
}

if (import.meta.main) {
  const [address] = Deno.args;
  const [two, three] = [await answers(address!, 2), await answers(address!, 3)];
  const recorded = lines.flatMap((line, i) => {
    if (line === "" || line.startsWith("#")) return [line];
    const last = two[i] === three[i] ? [] : [`  3 ${three[i]}`];
    return [line, `  2 ${two[i]}`, ...last];
  });
  Deno.writeTextFileSync(new URL("replies.txt", here), recorded.join("\n"));
}
