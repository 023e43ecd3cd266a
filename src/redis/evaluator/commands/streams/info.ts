// XGROUP and XINFO: groups of consumers are made and removed, and tell how far they are.

import { equalBytes, fromUtf8 } from "../../../../base/bytes.ts";
import {
  type Args,
  arityError,
  onlyOption,
  subcommandError,
  SYNTAX_ERROR,
  wordOf,
} from "../../values/arguments.ts";
import { type Command, commandsOf, type Events, type WriteFacts } from "../command.ts";
import {
  array,
  bytes,
  integer,
  mapReply,
  NIL,
  OK,
  Refusal,
  type Reply,
  textReply,
} from "../../values/reply.ts";
import type { CommandContext, Handler } from "../../view/context.ts";
import type { StreamHead } from "../../formats/heads.ts";
import { intArg } from "../../values/numbers.ts";
import { StructureKey } from "../../types/structure_key.ts";
import {
  endOfRange,
  entryReply,
  NAME_MAX,
  nameArg,
  nameText,
  rowName,
} from "../../types/stream_entries.ts";
import { type Consumer, type Delivery, Group, UNKNOWN } from "../../types/stream_groups.ts";
import { lagOf } from "./reads.ts";
import { endEntry, entriesReply } from "./streams.ts";
import { listReply, mapPages } from "../../view/paging.ts";
import type { EditForm } from "../large_forms.ts";
import { foundKeys } from "../key_specs.ts";
import type { EventName } from "../../formats/event_format.ts";
import { consumerEvents } from "./events.ts";

/** Entries that XINFO STREAM key FULL shows without COUNT. */
const SHOWN = 10;
const NODE_ENTRIES = 100;

const NO_KEY =
  "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want " +
  "to use the MKSTREAM option to create an empty stream automatically.";

/** A second word of a command. */
interface Subcommand {
  /** Arguments behind the word. */
  readonly least: number;
  readonly most: number;
  /** @param word As it was sent. */
  readonly run: (context: CommandContext, args: Args, word: string) => Reply;
}

function bySubcommand(
  name: string,
  subcommands: Readonly<Record<string, Subcommand>>,
): Handler {
  return (context, [word, ...args]) => {
    const known = wordOf(word).toLowerCase();
    if (known === "help" && args.length === 0) {
      return array(Object.keys(subcommands).map((one) => textReply(one)));
    }
    if (known === "help") throw new Refusal(arityError(`${name}|help`));
    const found = Object.hasOwn(subcommands, known) ? subcommands[known] : undefined;
    if (found === undefined) throw new Refusal(subcommandError(name, word!));
    if (args.length < found.least || args.length > found.most) {
      throw new Refusal(arityError(`${name}|${known}`));
    }
    return found.run(context, args, fromUtf8(word!));
  };
}

function noGroup(stream: Uint8Array, name: Uint8Array): Refusal {
  const [key, group] = [fromUtf8(stream), fromUtf8(name)];
  return new Refusal(`NOGROUP No such consumer group '${group}' for key name '${key}'`);
}

/** The options of CREATE and SETID. @throws {Refusal} */
function optionsOf(word: string, args: Args): { readonly read: number; readonly makes: boolean } {
  let [read, makes] = [UNKNOWN, false];
  for (let i = 0; i < args.length; i++) {
    const option = wordOf(args[i]);
    if (option === "MKSTREAM" && word.toUpperCase() === "CREATE") makes = true;
    else if (option === "ENTRIESREAD" && args[i + 1] !== undefined) {
      read = intArg(args[++i]!);
      if (read < UNKNOWN) throw new Refusal("ERR value for ENTRIESREAD must be positive or -1");
    } else {
      throw new Refusal(
        `ERR unknown subcommand or wrong number of arguments for '${word}'. Try XGROUP HELP.`,
      );
    }
  }
  return { read, makes };
}

function placeOf(id: Uint8Array, head: StreamHead | undefined): bigint {
  return wordOf(id) === "$" ? head?.last ?? 0n : nameArg(id);
}

function create(
  context: CommandContext,
  [stream, name, id, ...options]: Args,
  word: string,
): Reply {
  const { read, makes } = optionsOf(word, options);
  const key = new StructureKey(context, stream!);
  const known = key.of("stream");
  if (known === undefined && !makes) throw new Refusal(NO_KEY);
  const last = placeOf(id!, known);
  if (Group.find(context, stream!, name!) !== undefined) {
    throw new Refusal("BUSYGROUP Consumer Group name already exists");
  }
  key.put(Group.make(context, key, known ?? key.streamToFill(), name!, { last, read }));
  return OK;
}

/** A group that has to be there. @throws {Refusal} */
function need(
  context: CommandContext,
  stream: Uint8Array,
  name: Uint8Array,
  noKey = NO_KEY,
): Group {
  if (new StructureKey(context, stream).of("stream") === undefined) throw new Refusal(noKey);
  const group = Group.find(context, stream, name);
  if (group === undefined) throw noGroup(stream, name);
  return group;
}

function setPlace(
  context: CommandContext,
  [stream, name, id, ...options]: Args,
  word: string,
): Reply {
  const { read } = optionsOf(word, options);
  const group = need(context, stream!, name!);
  const isEnd = ["-", "+"].includes(wordOf(id));
  const last = isEnd ? endOfRange(id!, true) : placeOf(id!, group.head);
  group.state = { ...group.state, last, read };
  group.save();
  return OK;
}

function destroy(context: CommandContext, [stream, name]: Args): Reply {
  const key = new StructureKey(context, stream!);
  const head = key.of("stream");
  if (head === undefined) throw new Refusal(NO_KEY);
  const groups = head.groups.filter((one) => !equalBytes(one.name, name!));
  if (groups.length === head.groups.length) return integer(0);
  // Its rows are nothing without it, and the sweeper removes them.
  key.put({ ...head, groups });
  return integer(1);
}

function createConsumer(context: CommandContext, [stream, name, consumer]: Args): Reply {
  const group = need(context, stream!, name!);
  if (group.consumer(consumer!) !== undefined) return integer(0);
  group.see(consumer!, false);
  group.save();
  return integer(1);
}

function deleteConsumer(context: CommandContext, [stream, name, consumer]: Args): Reply {
  const group = need(context, stream!, name!);
  const pending = group.dismiss(consumer!);
  group.save();
  return integer(pending ?? 0);
}

/** How many entries XINFO STREAM key FULL shows; `undefined`: it was not said so. */
function shownOf([full, ...options]: Args): number | undefined {
  if (full === undefined) return undefined;
  if (wordOf(full) !== "FULL") throw new Refusal(SYNTAX_ERROR);
  const count = onlyOption(options, "COUNT");
  const most = count === undefined ? SHOWN : intArg(count);
  return most === 0 ? Infinity : most < 0 ? SHOWN : most;
}

function progressOf(group: Group): Record<string, Reply> {
  const { last, read } = group.state;
  const lag = lagOf(group);
  return {
    "last-delivered-id": bytes(nameText(last)),
    "entries-read": read === UNKNOWN ? NIL : integer(read),
    lag: lag === undefined ? NIL : integer(lag),
  };
}

const timeOf = ({ activeMs }: Consumer) => integer(activeMs === 0 ? -1 : activeMs);

/** A group with its consumers and what is pending, so many entries of each. */
function wholeGroup(context: CommandContext, group: Group, shown: number): Reply {
  const { pending } = group.state;
  const times = ({ atMs, times }: Delivery): Reply[] => [integer(atMs), integer(times)];
  const entries = () =>
    mapPages(
      group.pendingPages(0n, NAME_MAX, shown),
      ([id, one]) => array([bytes(nameText(id)), bytes(one.consumer), ...times(one)]),
    );
  const consumers = () =>
    mapPages(group.consumerPages(), (one) => {
      const owned = () =>
        mapPages(
          group.withDeliveries(group.ownedPages(one.name, 0n, NAME_MAX, shown)),
          ([id, delivery]) => array([bytes(nameText(id)), ...times(delivery)]),
        );
      return mapReply({
        name: bytes(one.name),
        "seen-time": integer(one.seenMs),
        "active-time": timeOf(one),
        "pel-count": integer(one.pending),
        pending: listReply(context, "array", owned),
      });
    });
  return mapReply({
    name: bytes(group.name),
    ...progressOf(group),
    "pel-count": integer(pending),
    pending: listReply(context, "array", entries),
    consumers: listReply(context, "array", consumers),
  });
}

const NOTHING = "ERR no such key";

function aboutStream(context: CommandContext, [name, ...rest]: Args): Reply {
  const shown = shownOf(rest);
  const key = new StructureKey(context, name!);
  const head = key.of("stream");
  if (head === undefined) throw new Refusal(NOTHING);
  const first = endEntry(key, head);
  const last = endEntry(key, head, true);
  const groups = () =>
    Group.all(context, key, head).map((group) => wholeGroup(context, group, shown!));
  return mapReply({
    length: integer(head.length),
    // Of the tree that a Redis has in place of rows, if its nodes are full.
    "radix-tree-keys": integer(Math.ceil(head.length / NODE_ENTRIES)),
    "radix-tree-nodes": integer(Math.ceil(head.length / NODE_ENTRIES) + 1),
    "last-generated-id": bytes(nameText(head.last)),
    "max-deleted-entry-id": bytes(nameText(head.deleted)),
    "entries-added": integer(head.added),
    "recorded-first-entry-id": bytes(nameText(first === undefined ? 0n : rowName(first))),
    ...shown === undefined
      ? {
        groups: integer(head.groups.length),
        "first-entry": first === undefined ? NIL : entryReply(first),
        "last-entry": last === undefined ? NIL : entryReply(last),
      }
      : {
        entries: entriesReply(context, key, head, 0n, NAME_MAX, shown),
        groups: array(groups()),
      },
  });
}

function aboutGroups(context: CommandContext, [name]: Args): Reply {
  const key = new StructureKey(context, name!);
  const head = key.of("stream");
  if (head === undefined) throw new Refusal(NOTHING);
  return array(
    Group.all(context, key, head).map((group) =>
      mapReply({
        name: bytes(group.name),
        consumers: integer(group.state.consumers),
        pending: integer(group.state.pending),
        ...progressOf(group),
      })
    ),
  );
}

function aboutConsumers(context: CommandContext, [stream, name]: Args): Reply {
  const { nowMs } = context;
  const group = need(context, stream!, name!, NOTHING);
  return listReply(context, "array", () =>
    mapPages(group.consumerPages(), (one) =>
      mapReply({
        name: bytes(one.name),
        pending: integer(one.pending),
        idle: integer(nowMs - one.seenMs),
        inactive: integer(one.activeMs === 0 ? -1 : nowMs - one.activeMs),
      })));
}

const xgroup = bySubcommand("xgroup", {
  create: { least: 3, most: 6, run: create },
  createconsumer: { least: 3, most: 3, run: createConsumer },
  delconsumer: { least: 3, most: 3, run: deleteConsumer },
  destroy: { least: 2, most: 2, run: destroy },
  setid: { least: 3, most: 5, run: setPlace },
});

const xinfo = bySubcommand("xinfo", {
  consumers: { least: 2, most: 2, run: aboutConsumers },
  groups: { least: 1, most: 1, run: aboutGroups },
  stream: { least: 1, most: 4, run: aboutStream },
});

/** The key stands behind the second word. */
const secondKey = ([, name]: Args): Args => name ? [name] : [];

const groupEvents: Events = (args, change) => {
  const event = `xgroup-${wordOf(args[0]).toLowerCase()}` as EventName;
  return event === "xgroup-createconsumer" ? consumerEvents(args, change) : [event];
};

const groupSpace: WriteFacts["space"] = ([word]) =>
  /^(DESTROY|DELCONSUMER)$/.test(wordOf(word)) ? "frees" : "stores";

const GROUP_EDIT: EditForm = {
  route: "edit",
  start(context, [word, key, ...args]) {
    if (wordOf(word) !== "DELCONSUMER" || args.length !== 2) return undefined;
    const pending = Group.find(context, key!, args[0]!)?.consumer(args[1]!)?.pending ?? 0;
    return pending > 0 ? { key: key!, name: "xgroup-delconsumer", args } : undefined;
  },
};

const command = commandsOf("stream");

// deno-fmt-ignore
export const STREAM_INFO: readonly Command[] = [
  command("xgroup", -2, "write", xgroup, { keys: foundKeys(secondKey, "RW update"), events: groupEvents, space: groupSpace, reads: true, replays: false, large: GROUP_EDIT }),
  command("xinfo", -2, "read", xinfo, { keys: foundKeys(secondKey, "RO access"), large: "snapshot" }),
];
