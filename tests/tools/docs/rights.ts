// The list of rights in docs/operate/security/authorization.md, from the declarations of requests. See src/schema/messages/rpc.ts.

import { Rank, RIGHT_BY_NAME, type Touch } from "../../../src/schema/access.ts";
import { RPC_BY_CODE } from "../../../src/schema/messages/registry.ts";
import type { AnyRpc } from "../../../src/schema/messages/rpc.ts";
import { table } from "./markdown.ts";

function placeOf(touch: Exclude<Touch, "admin">): string {
  if ("table" in touch) {
    return touch.right === "any"
      ? "any permission on the table"
      : `\`${touch.right}\` on the table`;
  }
  if ("newName" in touch) return "`name:NAME`";
  if ("store" in touch) return "`store:NAME`";
  return "cluster" in touch ? "`cluster:NAME`" : "that the password is the user's own";
}

/** What a request takes of a user, in words. */
function needOf(rpc: AnyRpc, request: unknown): string {
  const touches = rpc.touches?.(request) ?? [];
  if (rpc.rank >= Rank.ADMIN || touches.includes("admin")) return "an administrator";
  const rights = Object.entries(RIGHT_BY_NAME).filter(([, bit]) => (rpc.rights & bit) !== 0)
    .map(([name]) => `\`${name}\``);
  const places = touches.flatMap((touch) => touch === "admin" ? [] : [placeOf(touch)]);
  const all = [...rights.length === 0 ? [] : [`${rights.join(" and ")} on the table`], ...places];
  return all.length === 0 ? "any user" : all.join(", ");
}

/** In what a request differs from the usual one. */
function caseOf(request: object, usual: object): string {
  const [name, value] = Object.entries(request).find(([name, value]) =>
    value !== (usual as Record<string, unknown>)[name]
  )!;
  const isNone = value === undefined || value === "" ||
    (Array.isArray(value) && value.length === 0);
  return isNone ? `without ${name}` : `${name} ${value}`;
}

/** What a request takes; where that depends on what is asked, a row for each case. */
function needsOf(rpc: AnyRpc): string[][] {
  const examples = rpc.touches === undefined ? [{}] : rpc.request.examples!("") as object[];
  const usual = examples[0]!;
  const cases = new Map<string, string[]>();
  for (const request of examples) {
    const need = needOf(rpc, request);
    const known = cases.get(need) ?? [];
    cases.set(need, [...known, request === usual ? "" : caseOf(request, usual)]);
  }
  const [most] = [...cases].sort(([, a], [, b]) => b.length - a.length)[0]!;
  return [...cases].map(([need, when]) => {
    const how = need === most ? "" : ` (${when.filter((one) => one !== "").join(", ") || "else"})`;
    return [`\`${rpc.name}\`${how}`, need];
  });
}

/** What requests take, and what else they touch. Those that are for servers alone are left out. */
export function rightsTables(): string[] {
  const rpcs = [...RPC_BY_CODE.values()]
    .filter(({ kind, rank }) => kind === "call" && rank < Rank.SERVER)
    .sort((a, b) => a.name < b.name ? -1 : 1);
  const also = rpcs.flatMap(({ name, also }) => also === undefined ? [] : [[`\`${name}\``, also]]);
  return [
    "<!-- deno-fmt-ignore-start -->",
    "",
    ...table(["Requires", "Requests"], byNeed(rpcs.flatMap(needsOf))),
    "",
    "Some requests have further conditions or effects:",
    "",
    ...table(["Note", "Requests"], byNeed(also)),
    "",
    "<!-- deno-fmt-ignore-end -->",
  ];
}

/** Requests that take the same stand together. @param rows Request and what it takes */
function byNeed(rows: readonly string[][]): string[][] {
  return [...Map.groupBy(rows, ([, need]) => need!)]
    .map(([need, same]) => [need, same.map(([request]) => request).join(", ")]);
}
