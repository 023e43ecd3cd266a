// Commands on places: members of a sorted set whose scores are their positions (geohash.ts).

import { utf8 } from "../../../base/bytes.ts";
import {
  type Command,
  command,
  Refusal,
  type Scene,
  SYNTAX_ERROR,
  TWO_KEYS,
  wordOf,
} from "../command.ts";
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
import { type CollectionHead, sortableScore } from "../heads.ts";
import { countArg, doubleArg } from "../numbers.ts";
import { array, bytes, integer, NIL, NIL_ARRAY, type Reply } from "../reply.ts";
import { ofScoreRow, type Scored } from "../sorted_ranges.ts";
import { addScored, scoreOfMember, storeScored } from "../sorted_sets.ts";
import { StructureKey } from "../structure_key.ts";

type Args = readonly Uint8Array[];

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

function add(scene: Scene, [name, ...args]: Args): Reply {
  const options = { nx: false, xx: false, ch: false, gt: false, lt: false, incr: false };
  let at = 0;
  for (; at < args.length; at++) {
    const word = wordOf(args[at]).toLowerCase();
    if (word !== "nx" && word !== "xx" && word !== "ch") break;
    options[word] = true;
  }
  const values = args.slice(at);
  const isBoth = options.nx && options.xx;
  if (isBoth || values.length === 0 || values.length % 3 !== 0) throw new Refusal(SYNTAX_ERROR);
  const members: Scored[] = [];
  for (let i = 0; i < values.length; i += 3) {
    const score = encodePosition(positionArgs(values[i]!, values[i + 1]!));
    members.push({ member: values[i + 2]!, score });
  }
  const { added, changed } = addScored(scene, name!, members, options);
  return integer(options.ch ? added + changed : added);
}

/** Positions of members; `undefined` for those that are not there. */
function positionsOf(scene: Scene, name: Uint8Array, members: Args): (Position | undefined)[] {
  const key = new StructureKey(scene, name);
  const head = key.collection("zset");
  return members.map((member) => {
    const score = scoreOfMember(key, head, member);
    return score === undefined ? undefined : decodePosition(score);
  });
}

const coordinates = ({ longitude, latitude }: Position) =>
  array([longitude, latitude].map((value): Reply => ({ kind: "double", value })));
const distanceText = (metres: number, unit: number) => bytes(utf8((metres / unit).toFixed(4)));

function distance(scene: Scene, [name, from, to, unit, ...rest]: Args): Reply {
  if (rest.length > 0) throw new Refusal(SYNTAX_ERROR);
  const size = unit === undefined ? 1 : unitArg(unit);
  const [a, b] = positionsOf(scene, name!, [from!, to!]);
  return a === undefined || b === undefined ? NIL : distanceText(distanceOf(a, b), size);
}

/** What a search is told. */
interface Search {
  readonly centre: Position | { readonly member: Uint8Array };
  readonly shape: Shape;
  readonly unit: number;
  readonly order: "ASC" | "DESC" | undefined;
  /** Infinity = all. */
  readonly count: number;
  /** The first ones that are found will do. */
  readonly any: boolean;
  readonly withDistance: boolean;
  readonly withHash: boolean;
  readonly withPosition: boolean;
  /** Where the answer is stored, and whether distances are the scores there. */
  readonly store: Uint8Array | undefined;
  readonly storesDistance: boolean;
}

type Draft = { -readonly [K in keyof Search]?: Search[K] };

function lengthArg(arg: Uint8Array | undefined, what: string): number {
  return doubleArg(arg ?? new Uint8Array(0), `ERR need numeric ${what}`);
}

/** Takes one option. @returns How many arguments it has behind it */
type OptionReader = (draft: Draft, values: Args) => number;

const SEARCH_OPTIONS: Readonly<Record<string, OptionReader>> = {
  FROMMEMBER: (draft, [member]) => {
    needNone(draft.centre);
    draft.centre = { member: given(member) };
    return 1;
  },
  FROMLONLAT: (draft, [longitude, latitude]) => {
    needNone(draft.centre);
    draft.centre = positionArgs(given(longitude), given(latitude));
    return 2;
  },
  BYRADIUS: (draft, [radius, unit]) => {
    needNone(draft.shape);
    draft.unit = unitArg(given(unit));
    const length = lengthArg(radius, "radius");
    if (length < 0) throw new Refusal("ERR radius cannot be negative");
    draft.shape = { kind: "circle", radius: length * draft.unit };
    return 2;
  },
  BYBOX: (draft, [width, height, unit]) => {
    needNone(draft.shape);
    draft.unit = unitArg(given(unit));
    const [wide, high] = [lengthArg(width, "width"), lengthArg(height, "height")];
    if (wide < 0 || high < 0) throw new Refusal("ERR height or width cannot be negative");
    draft.shape = { kind: "box", width: wide * draft.unit, height: high * draft.unit };
    return 3;
  },
};

/** An option without anything behind it. */
function flag(name: "withDistance" | "withHash" | "withPosition" | "storesDistance"): OptionReader {
  return (draft) => {
    draft[name] = true;
    return 0;
  };
}

const SHOW_OPTIONS: Readonly<Record<string, OptionReader>> = {
  WITHDIST: flag("withDistance"),
  WITHHASH: flag("withHash"),
  WITHCOORD: flag("withPosition"),
};

const COMMON_OPTIONS: Readonly<Record<string, OptionReader>> = {
  ASC: (draft) => {
    draft.order = "ASC";
    return 0;
  },
  DESC: (draft) => {
    draft.order = "DESC";
    return 0;
  },
  COUNT: (draft, [count]) => {
    draft.count = countArg(given(count), 1, "ERR COUNT must be > 0");
    return 1;
  },
  ANY: (draft) => {
    draft.any = true;
    return 0;
  },
};

const STORE_OPTIONS: Readonly<Record<string, OptionReader>> = {
  STORE: (draft, [key]) => {
    draft.store = given(key);
    return 1;
  },
  STOREDIST: (draft, [key]) => {
    draft.store = given(key);
    draft.storesDistance = true;
    return 1;
  },
};

/** Two of a kind exclude each other. */
function needNone(value: unknown): void {
  if (value !== undefined) throw new Refusal(SYNTAX_ERROR);
}

function given(arg: Uint8Array | undefined): Uint8Array {
  if (arg === undefined) throw new Refusal(SYNTAX_ERROR);
  return arg;
}

function searchOf(
  args: Args,
  readers: Readonly<Record<string, OptionReader>>,
  known: Draft,
  name: string,
): Search {
  const draft = { ...known };
  for (let i = 0; i < args.length; i++) {
    const word = wordOf(args[i]);
    if (!Object.hasOwn(readers, word)) throw new Refusal(SYNTAX_ERROR);
    i += readers[word]!(draft, args.slice(i + 1));
  }
  if (draft.centre === undefined) {
    throw new Refusal(`ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for ${name}`);
  }
  if (draft.shape === undefined) {
    throw new Refusal(`ERR exactly one of BYRADIUS and BYBOX can be specified for ${name}`);
  }
  if (draft.any && draft.count === undefined) {
    throw new Refusal("ERR the ANY argument requires COUNT argument");
  }
  const shows = draft.withDistance || draft.withHash || draft.withPosition;
  if (draft.store !== undefined && shows) {
    throw new Refusal(
      "ERR STORE option in GEORADIUS is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
    );
  }
  return {
    centre: draft.centre,
    shape: draft.shape,
    unit: draft.unit ?? 1,
    // A caller that wants some of them wants the nearest.
    order: draft.order ?? (draft.any || draft.count === undefined ? undefined : "ASC"),
    count: draft.count ?? Infinity,
    any: draft.any ?? false,
    withDistance: draft.withDistance ?? false,
    withHash: draft.withHash ?? false,
    withPosition: draft.withPosition ?? false,
    store: draft.store,
    storesDistance: draft.storesDistance ?? false,
  };
}

interface Found extends Scored {
  readonly position: Position;
  /** Metres. */
  readonly distance: number;
}

function find(key: StructureKey, head: CollectionHead, search: Search): Found[] {
  let { centre } = search;
  if ("member" in centre) {
    const score = scoreOfMember(key, head, centre.member);
    if (score === undefined) throw new Refusal("ERR could not decode requested zset member");
    centre = decodePosition(score);
  }
  const found: Found[] = [];
  for (const [from, to] of rangesOf(search.shape, centre)) {
    const range = { from: sortableScore(from), to: sortableScore(to) };
    for (const row of key.members(head.generation, "score", range)) {
      const { member, score } = ofScoreRow(row);
      const position = decodePosition(score);
      const distance = distanceWithin(search.shape, centre, position);
      if (distance === undefined) continue;
      found.push({ member, score, position, distance });
      if (search.any && found.length >= search.count) break;
    }
    if (search.any && found.length >= search.count) break;
  }
  const sign = search.order === "DESC" ? -1 : 1;
  if (search.order !== undefined) found.sort((a, b) => sign * (a.distance - b.distance));
  else {
    const rank = cellRanks(search.shape, centre);
    found.sort((a, b) => rank(a.score) - rank(b.score));
  }
  return found.slice(0, search.count);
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

function run(scene: Scene, name: Uint8Array, search: Search): Reply {
  const key = new StructureKey(scene, name);
  const head = key.collection("zset");
  const found = head === undefined ? [] : find(key, head, search);
  if (search.store === undefined) return array(found.map((one) => itemOf(one, search)));
  const scored = found.map(({ member, score, distance }) => {
    return { member, score: search.storesDistance ? distance / search.unit : score };
  });
  return integer(storeScored(scene, search.store, scored));
}

function geoSearch(scene: Scene, [name, ...args]: Args): Reply {
  const readers = { ...SEARCH_OPTIONS, ...COMMON_OPTIONS, ...SHOW_OPTIONS };
  return run(scene, name!, searchOf(args, readers, {}, "geosearch"));
}

function geoSearchStore(scene: Scene, [store, name, ...args]: Args): Reply {
  const storesDistance = { STOREDIST: flag("storesDistance") };
  const readers = { ...SEARCH_OPTIONS, ...COMMON_OPTIONS, ...storesDistance };
  return run(scene, name!, searchOf(args, readers, { store: store! }, "geosearchstore"));
}

/** The older forms. */
function radius(name: string, byMember: boolean, mayStore: boolean): Command["evaluate"] {
  const readers = { ...COMMON_OPTIONS, ...SHOW_OPTIONS, ...(mayStore ? STORE_OPTIONS : {}) };
  return (scene, [key, ...args]) => {
    const known: Draft = {};
    const places = byMember ? 1 : 2;
    SEARCH_OPTIONS[byMember ? "FROMMEMBER" : "FROMLONLAT"]!(known, args);
    SEARCH_OPTIONS["BYRADIUS"]!(known, args.slice(places));
    return run(scene, key!, searchOf(args.slice(places + 2), readers, known, name));
  };
}

/** The key behind STORE or STOREDIST is one, too. */
function storingKeys(args: Args): Args {
  const at = args.findLastIndex((arg) => /^STORE(DIST)?$/.test(wordOf(arg)));
  const store = at < 0 ? undefined : args[at + 1];
  return store === undefined ? [args[0]!] : [args[0]!, store];
}

const geo = (
  name: string,
  arity: number,
  kind: Parameters<typeof command>[3],
  evaluate: Command["evaluate"],
  more: Parameters<typeof command>[5] = {},
) => command("geo", name, arity, kind, evaluate, more);

export const GEO_COMMANDS: readonly Command[] = [
  geo("geoadd", -5, "write denyoom", add),
  geo("geodist", -4, "read", distance),
  geo(
    "geopos",
    -2,
    "read",
    (scene, [name, ...members]) =>
      array(positionsOf(scene, name!, members).map((one) => one ? coordinates(one) : NIL_ARRAY)),
  ),
  geo(
    "geohash",
    -2,
    "read",
    (scene, [name, ...members]) =>
      array(
        positionsOf(scene, name!, members).map((one) => one ? bytes(utf8(geohashText(one))) : NIL),
      ),
  ),
  geo("geosearch", -7, "read", geoSearch),
  geo("geosearchstore", -8, "write denyoom", geoSearchStore, TWO_KEYS),
  geo("georadius", -6, "write denyoom", radius("georadius", false, true), {
    findKeys: storingKeys,
  }),
  geo("georadiusbymember", -5, "write denyoom", radius("georadiusbymember", true, true), {
    findKeys: storingKeys,
  }),
  geo("georadius_ro", -6, "read", radius("georadius_ro", false, false)),
  geo("georadiusbymember_ro", -5, "read", radius("georadiusbymember_ro", true, false)),
];
