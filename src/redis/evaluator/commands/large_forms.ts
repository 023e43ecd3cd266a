// How a command runs when it is too large for one evaluation. docs/internals/redis-gateway.md, "Routes".

import type { Head } from "../formats/heads.ts";
import type { EditName } from "../formats/stored_edit.ts";
import { StructureKey } from "../types/structure_key.ts";
import type { Args, CommandCall } from "../values/arguments.ts";
import type { Reply } from "../values/reply.ts";
import type { CommandContext } from "../view/context.ts";
import type { ListKind, Work } from "../view/paging.ts";

/**
 * With "none" a command fails beyond the limits. The other routes evaluate its handler page by page over a snapshot: "snapshot"
 * streams the reply, "draft" replaces the keys that it writes, and "restore" does so if its payload is large.
 */
export type PlainRoute = "none" | "snapshot" | "draft" | "restore";

export type LargeForm =
  | { readonly route: PlainRoute }
  | EditForm
  | ElementList
  /** The gateway drops the elements that cannot affect the result, and sends the others in one request. */
  | { readonly route: "reduce"; readonly reduce: (elements: Args) => Work<Args> };

/** The command changes many elements in place, in steps that the primary takes (edit_steps.ts). */
export interface EditForm {
  readonly route: "edit";
  /**
   * @param run Evaluates the command in one write.
   * @returns `undefined` if the command needs no steps, for example because its key has been deleted meanwhile.
   */
  readonly start: (
    context: CommandContext,
    args: Args,
    run: (args: Args) => Reply,
  ) => EditStart | undefined;
  /** The list with which a pop replies. A command that pops from one of several keys replies with that key too. */
  readonly pops?: {
    readonly kind: ListKind;
    readonly namesKey?: true;
    readonly nestsPairs?: boolean;
  };
  /** A read that can show that the command would change nothing, and the command's reply if that read returns nil. */
  readonly search?: (args: Args) => { readonly call: CommandCall; readonly reply: Reply };
}

/** An edit of a key that exists. */
export interface EditStart {
  readonly key: Uint8Array;
  readonly name: EditName;
  readonly args: Args;
  /** The reply of the command, if it does not depend on the steps. */
  readonly reply?: Reply;
}

/** The command takes a list of elements, and has the same effect when that is applied in consecutive slices (element_lists.ts). */
export interface ElementList {
  readonly route: "list";
  /** The number of arguments for each element. */
  readonly width: number;
  /** The number of arguments that always follow the key. */
  readonly fixed?: number;
  /** Whether the options of ZADD precede the list. */
  readonly hasAddOptions?: boolean;
  /** This word and the number of elements precede the list, and options may be on either side. */
  readonly keyword?: string;
  /** Options that concern the list as a whole, so that it cannot be divided. */
  readonly indivisible?: RegExp;
  /** The integer reply is that of the last slice, instead of the sum of all. */
  readonly repliesWithLast?: boolean;
  /** Validates what the command would overlook in a slice on a missing key. */
  readonly check?: (slice: Args) => unknown;
}

export function elements(
  width: number,
  syntax?: Omit<ElementList, "route" | "width">,
): ElementList {
  return { route: "list", width, ...syntax };
}

export function hasType(context: CommandContext, key: Uint8Array, type: Head["type"]): boolean {
  return new StructureKey(context, key).of(type) !== undefined;
}

/** An edit whose steps take the arguments of the command. A pop without a count needs none. */
export function edit(
  type: Head["type"],
  name: EditName,
  more?: Pick<EditForm, "pops" | "search">,
): EditForm {
  const start: EditForm["start"] = (context, [key, ...args]) =>
    args.length > 0 && hasType(context, key!, type) ? { key: key!, name, args } : undefined;
  return { route: "edit", start, ...more };
}
