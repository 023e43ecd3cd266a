// Commands on places: members of a sorted set whose scores are their positions (geohash.ts).

import { type Args, SYNTAX_ERROR, wordOf } from "../../values/arguments.ts";
import { BOUNDED, type Command, commandsOf, PAGED } from "../command.ts";
import {
  array,
  bytes,
  double,
  integer,
  NIL,
  NIL_ARRAY,
  Refusal,
  type Reply,
  textReply,
} from "../../values/reply.ts";
import type { CommandContext, Handler } from "../../view/context.ts";
import {
  cellRanks,
  decodePosition,
  distanceOf,
  distanceWithin,
  encodePosition,
  geohashText,
  isOnMap,
  type Position,
  rangesOf,
  type Shape,
} from "./geohash.ts";
import { restOf, sortableScore, sortedScore } from "../../formats/heads.ts";
import { Collection } from "../../types/members.ts";
import { countArg, doubleArg } from "../../values/numbers.ts";
import type { Scored } from "../../types/sorted_ranges.ts";
import { addOptionsOf, addScored, SCORED, scoreOfMember } from "../sorted_sets.ts";
import { storePages } from "../../types/store_result.ts";
import {
  computedReply,
  flatMapPages,
  listReply,
  lookupReply,
  mapPages,
  mapWork,
  type Pages,
  slicePages,
} from "../../view/paging.ts";
import { memberPages } from "../../types/member_pages.ts";
import { type Sortable, type Sorted, sorted, sortedPages } from "../../types/sorting.ts";
import { firstKey, twoKeys } from "../key_specs.ts";

const UNITS: Readonly<Record<string, number>> = { M: 1, KM: 1000, FT: 0.3048, MI: 1609.34 };

function unitArg(arg: Uint8Array | undefined): number {
  const unit = UNITS[wordOf(arg)];
  if (unit === undefined) {
    throw new Refusal("ERR unsupported unit provided. please use M, KM, FT, MI");
  }
  return unit;
}

function positionArgs(longitude: Uint8Array, latitude: Uint8Array): Position {
  const position = { longitude: doubleArg(longitude), latitude: doubleArg(latitude) };
  if (isOnMap(position)) return position;
  const pair = [position.longitude, position.latitude].map((degrees) => degrees.toFixed(6)).join();
  throw new Refusal(`ERR invalid longitude,latitude pair ${pair}`);
}

function add(context: CommandContext, [name, ...args]: Args): Reply {
  const [options, values] = addOptionsOf(args, /^(nx|xx|ch)$/);
  const isBoth = options.nx && options.xx;
  if (isBoth || values.length === 0 || values.length % 3 !== 0) throw new Refusal(SYNTAX_ERROR);
  const members: Scored[] = [];
  for (let i = 0; i < values.length; i += 3) {
    const score = encodePosition(positionArgs(values[i]!, values[i + 1]!));
    members.push({ member: values[i + 2]!, score });
  }
  const { added, changed } = addScored(context, name!, members, options);
  return integer(options.ch ? added + changed : added);
}

/** Positions of members; `undefined` for those that are not there. */
function positionsOf(
  context: CommandContext,
  name: Uint8Array,
  members: Args,
): (Position | undefined)[] {
  const set = new Collection(context, name, "zset");
  return members.map((member) => {
    const score = scoreOfMember(set, member);
    return score === undefined ? undefined : decodePosition(score);
  });
}

const coordinates = ({ longitude, latitude }: Position) => array([longitude, latitude].map(double));
const distanceText = (metres: number, unit: number) => textReply((metres / unit).toFixed(4));

function distance(context: CommandContext, [name, from, to, unit, ...rest]: Args): Reply {
  if (rest.length > 0) throw new Refusal(SYNTAX_ERROR);
  const size = unit === undefined ? 1 : unitArg(unit);
  const [a, b] = positionsOf(context, name!, [from!, to!]);
  return a === undefined || b === undefined ? NIL : distanceText(distanceOf(a, b), size);
}

/** The options of a search, with their defaults. */
class Search {
  centre: Position | { readonly member: Uint8Array } | undefined;
  shape: Shape | undefined;
  unit = 1;
  order: "ASC" | "DESC" | undefined;
  /** Infinity = all. */
  count = Infinity;
  /** The first ones that are found will do. */
  any = false;
  withDistance = false;
  withHash = false;
  withPosition = false;
  /** Where the answer is stored, and whether distances are the scores there. */
  store: Uint8Array | undefined;
  storesDistance = false;
}

const COMMON_OPTIONS = ["ASC", "DESC", "COUNT", "ANY"];
const SEARCH_OPTIONS = [...COMMON_OPTIONS, "FROMMEMBER", "FROMLONLAT", "BYRADIUS", "BYBOX"];
const SHOW_OPTIONS = ["WITHDIST", "WITHHASH", "WITHCOORD"];

function lengthArg(arg: Uint8Array | undefined, what: string): number {
  return doubleArg(arg ?? new Uint8Array(0), `ERR need numeric ${what}`);
}

/** Reads FROMMEMBER, FROMLONLAT, BYRADIUS or BYBOX. @returns How many arguments follow the word */
function readArea(search: Search, word: string, [a, b, c]: Args): number {
  // Two of a kind exclude each other.
  if (word.startsWith("FROM") ? search.centre : search.shape) throw new Refusal(SYNTAX_ERROR);
  if (word === "FROMMEMBER") {
    search.centre = { member: given(a) };
    return 1;
  }
  if (word === "FROMLONLAT") {
    search.centre = positionArgs(given(a), given(b));
    return 2;
  }
  const unit = search.unit = unitArg(given(word === "BYRADIUS" ? b : c));
  if (word === "BYRADIUS") {
    const radius = lengthArg(a, "radius");
    if (radius < 0) throw new Refusal("ERR radius cannot be negative");
    search.shape = { kind: "circle", radius: radius * unit };
    return 2;
  }
  const [width, height] = [lengthArg(a, "width"), lengthArg(b, "height")];
  if (width < 0 || height < 0) throw new Refusal("ERR height or width cannot be negative");
  search.shape = { kind: "box", width: width * unit, height: height * unit };
  return 3;
}

function given(arg: Uint8Array | undefined): Uint8Array {
  if (arg === undefined) throw new Refusal(SYNTAX_ERROR);
  return arg;
}

/** Adds options to a search, and checks that it is complete. @param allowed The options that the command has */
function readOptions(search: Search, args: Args, allowed: readonly string[], name: string): Search {
  for (let i = 0; i < args.length; i++) {
    const word = wordOf(args[i]);
    if (!allowed.includes(word)) throw new Refusal(SYNTAX_ERROR);
    if (word === "ASC" || word === "DESC") search.order = word;
    else if (word === "COUNT") {
      search.count = countArg(given(args[++i]), 1, "ERR COUNT must be > 0");
    } else if (word === "ANY") search.any = true;
    else if (word === "WITHDIST") search.withDistance = true;
    else if (word === "WITHHASH") search.withHash = true;
    else if (word === "WITHCOORD") search.withPosition = true;
    else if (word.startsWith("STORE")) {
      search.storesDistance = word === "STOREDIST";
      if (name !== "geosearchstore") search.store = given(args[++i]);
    } else i += readArea(search, word, args.slice(i + 1));
  }
  if (search.centre === undefined) {
    throw new Refusal(`ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for ${name}`);
  }
  if (search.shape === undefined) {
    throw new Refusal(`ERR exactly one of BYRADIUS and BYBOX can be specified for ${name}`);
  }
  if (search.any && search.count === Infinity) {
    throw new Refusal("ERR the ANY argument requires COUNT argument");
  }
  const shows = search.withDistance || search.withHash || search.withPosition;
  if (search.store !== undefined && shows) {
    throw new Refusal(
      "ERR STORE option in GEORADIUS is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
    );
  }
  // A caller that wants some of them wants the nearest.
  if (!search.any && search.count !== Infinity) search.order ??= "ASC";
  return search;
}

interface Found extends Scored {
  readonly position: Position;
  /** Metres. */
  readonly distance: number;
}

function centreOf(set: Collection, { centre }: Search): Position {
  if (!("member" in centre!)) return centre!;
  const score = scoreOfMember(set, centre.member);
  if (score === undefined) throw new Refusal("ERR could not decode requested zset member");
  return decodePosition(score);
}

/** The members within the shape, each named as in its score row, and with the number that orders it in the reply. */
function* matches(
  context: CommandContext,
  { key, head }: Collection,
  search: Search,
  centre: Position,
): Pages<Sortable> {
  const shape = search.shape!;
  const rank = search.order === undefined ? cellRanks(shape, centre) : undefined;
  for (const [from, to] of rangesOf(shape, centre)) {
    const range = { from: sortableScore(from), to: sortableScore(to) };
    yield* flatMapPages(
      memberPages(context, key, head!.generation, "score", range),
      ({ sortKey }) => {
        const member = restOf(sortKey);
        const score = sortedScore(member);
        const distance = distanceWithin(shape, centre, decodePosition(score));
        return distance === undefined ? [] : [{ score: rank?.(score) ?? distance, member }];
      },
    );
  }
}

function foundOf({ member }: Sortable, search: Search, centre: Position): Found {
  const score = sortedScore(member);
  const position = decodePosition(score);
  const distance = distanceWithin(search.shape!, centre, position)!;
  return { member: member.subarray(8), score, position, distance };
}

function itemOf({ member, score, position, distance }: Found, search: Search): Reply {
  const { withDistance, withHash, withPosition, unit } = search;
  if (!withDistance && !withHash && !withPosition) return bytes(member);
  const items = [bytes(member)];
  if (withDistance) items.push(distanceText(distance, unit));
  if (withHash) items.push(integer(score));
  if (withPosition) items.push(coordinates(position));
  return array(items);
}

function run(context: CommandContext, name: Uint8Array, search: Search): Reply {
  const set = new Collection(context, name, "zset");
  const { store, count, any, order } = search;
  if (set.head === undefined) {
    return store === undefined ? array([]) : storePages(context, store, "zset", []);
  }
  const centre = centreOf(set, search);
  const input = () => slicePages(matches(context, set, search, centre), 0, any ? count : Infinity);
  const sort = sorted(context, input, { isDescending: order === "DESC", count });
  if (store === undefined) {
    const item = (one: Sortable): Reply => itemOf(foundOf(one, search, centre), search);
    const reply = ({ length, pages }: Sorted): Reply =>
      listReply(context, "array", () => mapPages(pages(), item), length);
    return computedReply(context, mapWork(sort, reply));
  }
  const scored = mapPages(count === Infinity ? input() : sortedPages(sort), (one) => {
    const { member, score, distance } = foundOf(one, search, centre);
    return { member, score: search.storesDistance ? distance / search.unit : score };
  });
  return storePages(context, store, "zset", scored);
}

function geoSearch(context: CommandContext, [name, ...args]: Args): Reply {
  const allowed = [...SEARCH_OPTIONS, ...SHOW_OPTIONS];
  return run(context, name!, readOptions(new Search(), args, allowed, "geosearch"));
}

function geoSearchStore(context: CommandContext, [store, name, ...args]: Args): Reply {
  const search = { ...new Search(), store };
  const allowed = [...SEARCH_OPTIONS, "STOREDIST"];
  return run(context, name!, readOptions(search, args, allowed, "geosearchstore"));
}

/** GEORADIUS and GEORADIUSBYMEMBER, the older forms, and their read-only variants. */
function radius(name: string): Command {
  const [places, mayStore] = [name.includes("bymember") ? 1 : 2, !name.endsWith("_ro")];
  const allowed = [...COMMON_OPTIONS, ...SHOW_OPTIONS, ...mayStore ? ["STORE", "STOREDIST"] : []];
  const evaluate: Handler = (context, [key, ...args]) => {
    const search = new Search();
    readArea(search, places === 1 ? "FROMMEMBER" : "FROMLONLAT", args);
    readArea(search, "BYRADIUS", args.slice(places));
    return run(context, key!, readOptions(search, args.slice(places + 2), allowed, name));
  };
  if (!mayStore) return command(name, -4 - places, "read", evaluate, PAGED);
  return command(name, -4 - places, "write denyoom", evaluate, {
    keys: {
      ...firstKey("RO access", "OW update"),
      findKeys: (args) => storingKeys(args, places + 3),
    },
    events: "georadiusstore",
    space: "stores",
    reads: true,
    replays: false,
    large: "draft",
  });
}

/** The key behind STORE or STOREDIST is one, too. @param optionsAt The index of the first option */
function storingKeys(args: Args, optionsAt: number): Args {
  let store: Uint8Array | undefined;
  for (let i = optionsAt; i < args.length; i++) {
    if (/^STORE(DIST)?$/.test(wordOf(args[i]))) store = args[++i];
  }
  return store === undefined ? [args[0]!] : [args[0]!, store];
}

/** GEOPOS and GEOHASH. */
function positions(show: (position: Position) => Reply, missing: Reply): Handler {
  return (context, [name, ...members]) => {
    const set = new Collection(context, name!, "zset");
    return lookupReply(context, members, (member) => {
      const score = scoreOfMember(set, member);
      return score === undefined ? missing : show(decodePosition(score));
    });
  };
}

const command = commandsOf("geo");

// deno-fmt-ignore
export const GEO_COMMANDS: readonly Command[] = [
  command("geoadd", -5, "write denyoom", add, { keys: firstKey("RW update"), events: "zadd", space: "stores", reads: true, replays: false, large: { ...SCORED, width: 3 } }),
  command("geodist", -4, "read", distance, BOUNDED),
  command("geopos", -2, "read", positions(coordinates, NIL_ARRAY), PAGED),
  command("geohash", -2, "read", positions((one) => textReply(geohashText(one)), NIL), PAGED),
  command("geosearch", -7, "read", geoSearch, PAGED),
  command("geosearchstore", -8, "write denyoom", geoSearchStore, { keys: twoKeys("OW update", "RO access"), events: "geosearchstore", space: "stores", reads: true, replays: false, large: "draft" }),
  ...["georadius", "georadiusbymember", "georadius_ro", "georadiusbymember_ro"].map(radius),
];
