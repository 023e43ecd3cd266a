// The commit that this program was made of. What is built carries it in a file beside this one, which
// roles/tools/package/steps.ts writes; a checkout tells its own.

import { pathToFileURL } from "node:url";

const MARK = "commit.txt";

function read(path: string): string | undefined {
  try {
    return Deno.readTextFileSync(new URL(path, import.meta.url)).trim();
  } catch {
    return undefined;
  }
}

/** In a linked work tree .git is a file, and the branches are in the main repository. */
function commitOfCheckout(): string | undefined {
  const linked = /^gitdir: (\/.*)$/.exec(read("../../.git") ?? "")?.[1];
  // The main repository may be outside a narrow --allow-read, where reading would prompt on a terminal.
  if (linked !== undefined && Deno.permissions.querySync({ name: "read" }).state !== "granted") {
    return undefined;
  }
  const own = linked === undefined ? "../../.git" : pathToFileURL(linked).href;
  const git = `${own}/${read(`${own}/commondir`) ?? "."}`;
  const head = read(`${own}/HEAD`);
  const branch = /^ref: (.*)$/.exec(head ?? "")?.[1];
  if (branch === undefined) return head;
  return read(`${git}/${branch}`) ??
    read(`${git}/packed-refs`)?.split("\n").find((line) => line.endsWith(` ${branch}`));
}

/** The first characters of the commit; "" if nothing records it, as in a copy of the sources. */
export const COMMIT: string = (read(MARK) ?? commitOfCheckout() ?? "").slice(0, 8);
