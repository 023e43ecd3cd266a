// House rules as functions from source text to complaints; rules_test.ts runs them over the tree and over
// samples that break them. They read text, not syntax trees: sources are formatted by `deno fmt`, so
// indentation tells where a function ends.

/** A source file: its path from the project's root, with "/" between parts, and its text. */
export interface Source {
  readonly path: string;
  readonly text: string;
}

const FUNCTION_LINES_MAX = 70;

/** Rooms of features. An engineer who changes the servers' other files need not know them (docs/ARCHITECTURE.md, "Extension points"). */
const FEATURE_ROOMS: readonly string[] = [
  "roles/tools/bulk/",
  "roles/meta/backup/",
  "roles/meta/loads/",
  "roles/meta/regions/",
  "roles/proxy/",
  "roles/redis/",
  "roles/replica/services/backup/",
  "roles/replica/services/duplication/",
  "roles/replica/services/feeds/",
  "roles/replica/services/redis/",
  "roles/replica/services/thrift/",
  "roles/replica/services/bulk_load/",
  "roles/replica/services/restore/",
  "src/duplication/",
  "src/redis/gateway/",
  "src/thrift/",
  "src/backup/",
  "src/meta/loads/",
  "src/meta/regions/",
  "src/redis/evaluator/",
  "storage/objects/",
];
const SERVERS: readonly string[] = ["roles/meta/", "roles/replica/"];
// Other files of the servers that name a feature all the same, each with its reason. No new one is added.
const NAMING_FEATURES: Readonly<Record<string, string>> = {
  "roles/replica/services.ts": "the list of a shard's features",
  "roles/replica/services/space/orphan_members.ts":
    "members of Redis' collections go when these have ended",
  "roles/meta/tasks.ts": "the list of what meta's leader does beside its core",
};

// docs/ARCHITECTURE.md, "Layers".
const FLOORS: readonly (readonly [string, number])[] = [
  ["src/base/", 0],
  ["src/runtime/stack_trace.ts", 0],
  ["src/schema/", 1],
  ["src/config/", 1],
  ["src/observe/", 1],
  ["src/replication/", 2],
  ["src/meta/", 2],
  ["src/duplication/", 2],
  ["src/redis/evaluator/", 2],
  ["src/space/", 2],
  ["src/txn/", 2],
  ["src/backup/", 2.5], // a pure core that builds on the state of the meta core
  ["src/runtime/", 2.75], // the event loop, for everything that does I/O
  ["src/rpc/", 3],
  ["src/coordination/", 3],
  ["storage/", 3],
  ["src/client/", 4],
  ["src/redis/gateway/", 4],
  ["src/thrift/", 4],
  ["roles/", 5],
  ["tests/", 6],
];
const PURE_FLOOR_MAX = 2.5;

// What a file of the pure floors may use all the same, each with its reason.
const PURE_EXCEPTIONS: Readonly<Record<string, readonly string[]>> = {
  "src/base/async.ts": ["Promise", "async", "await", "setTimeout", "realTime"], // drivers only
  "src/base/bytes.ts": ["node:buffer"], // the runtime's Latin-1 decoder; no state
  "src/base/crc.ts": ["node:zlib", "node:process", "process"], // the runtime's CRC-32; no state
  "src/base/sha1.ts": ["node:crypto"], // the runtime's SHA-1; no state
  "src/base/sha256.ts": ["node:crypto"], // the runtime's SHA-256; no state
  "src/base/clock.ts": ["realTime"], // the clock that drivers pass down
  // The runtime's own timers, for drivers.
  "src/base/real_time.ts": [
    "node:perf_hooks",
    "node:timers",
    "performance",
    "Date",
    "Promise",
    "setTimeout",
    "setInterval",
    "realTime",
    "inMicrotask",
  ],
  "src/base/files.ts": ["Promise"], // the interface of the disk, used above floor 2
  "src/schema/codec/codec.ts": ["npm:msgpackr@2.1.3/pack", "node:buffer"], // the encoding of messages
  "src/config/flags.ts": ["@std/cli/parse-args"], // roles only
  "src/config/load.ts": ["smol-toml"], // roles only
  "src/observe/background.ts": ["Promise", "async", "await"], // drivers only
  "src/observe/log.ts": ["@logtape/logtape", "Date"], // roles only
  // The text of a scrape, asked for by roles only; recording is synchronous.
  "src/observe/metric.ts": ["@prometheus-io/client", "Promise", "async", "await"],
};

const IMPURE =
  /\b(Deno|Date|Promise|async|await|console|performance|crypto|process(?=\.)|setTimeout|setInterval|queueMicrotask|inMicrotask|realTime|Math\.random)\b/g;

/** The floor of a path and the folder that makes its neighbourhood. */
function floorOf(path: string): readonly [string, number] | undefined {
  return FLOORS.find(([folder]) => path.startsWith(folder));
}

/** Module names a source imports or re-exports. */
export function importsOf(source: Source): string[] {
  const statements = source.text.matchAll(
    /^(?:import|export)\b[^;"']*?\bfrom\s*"([^"]+)"|^import\s*"([^"]+)"|\bimport\("([^"]+)"\)/gm,
  );
  return [...statements].map((match) => (match[1] ?? match[2] ?? match[3])!);
}

/** Imports point down, and neighbours of one floor do not know each other. */
export function checkFloors(source: Source): string[] {
  const own = floorOf(source.path);
  if (own === undefined) return [`${source.path}: is on no floor of docs/ARCHITECTURE.md`];
  const problems: string[] = [];
  for (const name of importsOf(source)) {
    if (!name.startsWith(".")) continue;
    const target = new URL(name, `file:///${source.path}`).pathname.slice(1);
    const floor = floorOf(target);
    if (floor === undefined) problems.push(`${source.path}: imports "${target}", on no floor`);
    else if (floor[0] !== own[0] && floor[1] >= own[1]) {
      problems.push(`${source.path}: imports "${target}", which is not below it`);
    }
  }
  return problems;
}

const EVALUATOR = "src/redis/evaluator/";
/** The layers of the Redis evaluator, lowest first. docs/ARCHITECTURE.md, "The Redis evaluator". */
const EVALUATOR_LAYERS = [
  "lua",
  "values",
  "formats",
  "view",
  "types",
  "commands",
  "evaluation",
  "key_rows",
];

/** Every file of the Redis evaluator is in a layer, and imports no higher one. */
export function checkEvaluatorLayers(source: Source): string[] {
  if (!source.path.startsWith(EVALUATOR)) return [];
  const layerOf = (path: string) =>
    EVALUATOR_LAYERS.findIndex((layer) => path.startsWith(`${EVALUATOR}${layer}/`));
  const own = layerOf(source.path);
  if (own < 0) return [`${source.path}: is in no layer of the evaluator`];
  return filesOf(source, importsOf(source)).filter((target) => layerOf(target) > own)
    .map((target) => `${source.path}: imports "${target}", which is in a higher layer`);
}

/** Floors 0 to 2 take time, chance and effects from their callers. */
export function checkPurity(source: Source): string[] {
  const own = floorOf(source.path);
  if (own === undefined || own[1] > PURE_FLOOR_MAX || source.path.endsWith(".d.ts")) return [];
  const allowed = new Set(PURE_EXCEPTIONS[source.path]);
  const used = new Set(importsOf(source).filter((name) => !name.startsWith(".")));
  for (const match of maskText(source.text).matchAll(IMPURE)) used.add(match[1]!);
  return [...used].filter((name) => !allowed.has(name))
    .map((name) => `${source.path}: uses "${name}" on a pure floor`);
}

// Allocators and scratch buffers that the evaluator may reach. They have a fixed size and carry no data from one call to the next.
const SCRATCH_MEMORY: Readonly<Record<string, readonly string[]>> = {
  "src/base/block_pool.ts": ["blocks"],
  "src/base/byte_slab.ts": ["slab"],
  "src/base/integers.ts": ["scratch", "scratchView"],
  "src/schema/codec/codec.ts": ["packr", "packer", "unpacker"],
  "src/schema/codec/well_formed.ts": ["left"],
};

/** Classes whose instances are constants, unless the file visibly modifies them. */
const VALUE_CLASSES = /^(Map|Set|\w+Array|RegExp|Error|Refusal|Text(En|De)coder|LuaToken)$/;
const MODIFICATION = String
  .raw`(\.\w+|\[[^\]\n]*\]!?)+(\+\+|--| (\?\?|\|\||[-+*|&^])?= )|\.(set|add|delete|clear|push|pop|shift|unshift|splice|fill)\(`;

/** The module-level variables and static fields of a file that can change after it has loaded. */
function mutableGlobals({ text }: Source): string[] {
  const code = maskText(text);
  // Statements and loops at the top level fill tables while the module loads.
  const later = code.replace(/^for .*\{\n[^]*?^\}|^(?!const|export)\S.*$/gm, "");
  const declarations = code.matchAll(
    /^(?:export )?(let|var|const| +static(?: readonly)?) (#?\w+|[[{].*?[\]}])(?=[:;]| =)((?:[^;\n]|(?<=[=[{(,])\n|\n(?= ))*)/gm,
  );
  return [...declarations].filter(([, kind, name, rest]) => {
    if (!/const|readonly/.test(kind)) return true;
    if (/^[[{]/.test(name)) return false;
    // What follows the start of a function is created per call.
    const created = rest.split(/=>|\) \{/)[0].matchAll(/\bnew (\w+)(?:<.*>)?(\(\))?/g);
    const isStateful = [...created].some(([, type, isEmpty]) =>
      !VALUE_CLASSES.test(type) || (isEmpty && /Map|Set/.test(type) && /[a-z]/.test(name))
    );
    return isStateful || new RegExp(`(?<![.#\\w])${name}(${MODIFICATION})`).test(later);
  }).map(([, , name]) => name);
}

/** Neither the Redis evaluator nor any file that it loads, directly or indirectly, has mutable global state. */
export function checkGlobalState(sources: readonly Source[]): string[] {
  const byPath = new Map(sources.map((source) => [source.path, source]));
  const loaded = new Set(sources.filter(({ path }) => path.startsWith("src/redis/evaluator/")));
  for (const { path, text } of loaded) {
    const code = { path, text: text.replace(/^(import|export) type\b/gm, "") };
    for (const file of filesOf(code, importsOf(code))) loaded.add(byPath.get(file)!);
  }
  return [...loaded].flatMap((source) =>
    mutableGlobals(source).filter((name) => !SCRATCH_MEMORY[source.path]?.includes(name))
      .map((name) => `${source.path}: "${name}" is global state: keep it in EvaluationMemory`)
  );
}

/** Each library is imported by one file, so that it can be replaced there. */
export function checkLibraries(sources: readonly Source[]): string[] {
  const owners = new Map<string, Set<string>>();
  for (const source of sources) {
    if (source.path.startsWith("tests/")) continue;
    for (const name of importsOf(source)) {
      if (/^(\.|node:)/.test(name)) continue;
      owners.set(name, (owners.get(name) ?? new Set()).add(source.path));
    }
  }
  return [...owners].filter(([, paths]) => paths.size > 1)
    .map(([name, paths]) => `"${name}" is imported by ${[...paths].join(" and ")}`);
}

/** Files among some names of modules, from the root. */
function filesOf({ path }: Source, names: readonly string[]): string[] {
  return names.filter((name) => name.startsWith("."))
    .map((name) => new URL(name, `file:///${path}`).pathname.slice(1));
}

/** What of a graph stands in a circle, or between two. */
function circleOf(graph: ReadonlyMap<string, ReadonlySet<string>>): string[] {
  let left = [...graph.keys()];
  for (;;) {
    const targets = new Set(left.flatMap((from) => [...graph.get(from)!]));
    const next = left.filter((one) =>
      targets.has(one) && left.some((other) => graph.get(one)!.has(other))
    );
    if (next.length === left.length) return next;
    left = next;
  }
}

/** The folders in which two paths part, if both parts are folders. */
function partingRooms(from: string, to: string): readonly [string, string] | undefined {
  const [a, b] = [from.split("/"), to.split("/")];
  const depth = a.findIndex((part, i) => part !== b[i]);
  if (depth < 0 || depth >= a.length - 1 || depth >= b.length - 1) return undefined;
  return [a.slice(0, depth + 1).join("/"), b.slice(0, depth + 1).join("/")];
}

/** No file is needed, over others, by what it needs itself; types included. Nor is a room by one beside it. */
export function checkCircles(sources: readonly Source[]): string[] {
  const files = new Map<string, Set<string>>();
  const rooms = new Map<string, Set<string>>();
  for (const source of sources) {
    const targets = filesOf(source, importsOf(source));
    files.set(source.path, new Set(targets));
    for (const target of targets) {
      const parting = partingRooms(source.path, target);
      if (parting === undefined) continue;
      for (const room of parting) rooms.set(room, rooms.get(room) ?? new Set());
      rooms.get(parting[0])!.add(parting[1]);
    }
  }
  return [circleOf(files), circleOf(rooms)].filter((circle) => circle.length > 0)
    .map((circle) => `A circle of imports: ${circle.sort().join(", ")}`);
}

/** The servers name their features in lists, and nowhere else. */
export function checkFeatures(sources: readonly Source[]): string[] {
  const isIn = (rooms: readonly string[], path: string) =>
    rooms.some((room) => path.startsWith(room));
  const kernel = sources.filter(({ path }) => isIn(SERVERS, path) && !isIn(FEATURE_ROOMS, path));
  return kernel.flatMap((source) => {
    const { path } = source;
    const named = filesOf(source, importsOf(source)).find((file) => isIn(FEATURE_ROOMS, file));
    const isListed = NAMING_FEATURES[path] !== undefined;
    if (named !== undefined && !isListed) {
      return [`${path}: imports "${named}", a feature: name it in the list of features only`];
    }
    return named === undefined && isListed
      ? [`${path}: names no feature any more: take it off NAMING_FEATURES`]
      : [];
  });
}

/** The compiler does not refuse an unknown field in an object that is spread where it is written. */
export function checkSpreads({ path, text }: Source): string[] {
  const lines = maskText(text).split("\n");
  return lines.flatMap((line, i) =>
    line.includes("...{") ? [`${path}:${i + 1}: spreads fields that are spelt out: name them`] : []
  );
}

/** Files open with a comment, and functions are short. */
export function checkSize(source: Source): string[] {
  const lines = source.text.trimEnd().split("\n");
  const problems: string[] = [];
  if (!/^(#!|\/\/|\/\*\*)/.test(lines[0] ?? "")) {
    problems.push(`${source.path}: does not open with a comment that says what it is`);
  }
  // A conformance suite is one function around many tests.
  const bounded = !source.path.endsWith("_suite.ts");
  for (let start = 0; bounded && start < lines.length; start++) {
    if (!startsFunction(lines[start]!)) continue;
    const length = functionLines(lines, start);
    if (length > FUNCTION_LINES_MAX) {
      problems.push(`${source.path}:${start + 1}: a function of ${length} lines`);
    }
  }
  return problems;
}

const FUNCTION_START = [
  /^\s*(?:export )?(?:default )?(?:async )?function\b/,
  /=> \{$/,
  /^\s+(?:(?:public|private|protected|static|override|async|get|set) )*[*#]?[\w$]+(?:<.*>)?\((?:.*\{|)$/,
];
const STATEMENT_START = /^\s*(?:if|for|while|switch|catch|return|throw|await|super|new)\b/;

function startsFunction(line: string): boolean {
  return !STATEMENT_START.test(line) && FUNCTION_START.some((pattern) => pattern.test(line));
}

/** Lines from `start` to the line of the same indentation that closes what it opens. */
function functionLines(lines: readonly string[], start: number): number {
  const indent = /^\s*/.exec(lines[start]!)![0];
  for (let i = start + 1; i < lines.length; i++) {
    const line = lines[i]!;
    if (line.startsWith(`${indent}}`) && !line.endsWith("{")) return i - start + 1;
    // A call that looked like a method head closes with a parenthesis.
    if (line.startsWith(`${indent})`) && !line.endsWith("{")) return i - start + 1;
  }
  return lines.length - start;
}

/**
 * What a file exports is named by another one: an export tells the reader that another file depends on it. Types are
 * free, because the signatures that use them are exported, and so is the vocabulary of the wire, which one file lists.
 */
export function checkExports(sources: readonly Source[]): string[] {
  const users = new Map<string, Set<string>>();
  for (const { path, text } of sources) {
    for (const [word] of text.matchAll(/[A-Za-z_$][\w$]*/g)) {
      users.set(word, (users.get(word) ?? new Set()).add(path));
    }
  }
  return sources.flatMap(({ path, text }) => {
    if (/^src\/schema\/messages\/\w+_rpc\.ts$/.test(path)) return [];
    const declared = text.matchAll(
      /^export (?:async )?(?:abstract )?(?:function\*?|class|const) (\w+)/gm,
    );
    return [...declared].filter(([, name]) => users.get(name!)!.size === 1)
      .map(([, name]) => `${path}: exports "${name}", which no other file names`);
  });
}

/** A committed test is neither disabled nor the only one that runs. Use `needs` for a test that needs a program. */
export function checkDisabledTests({ path, text }: Source): string[] {
  if (!path.endsWith("_test.ts")) return [];
  return maskText(text).split("\n").flatMap((line, i) =>
    /\bDeno\.test\.(ignore|only|skip)\b|\b(ignore|only):\s*true\b/.test(line)
      ? [`${path}:${i + 1}: a test that is disabled or runs alone`]
      : []
  );
}

/** Links of a page to other files, and pages that sources name, exist. */
export function checkLinks(page: Source, exists: (path: string) => boolean): string[] {
  const targets = new Set<string>();
  if (page.path.endsWith(".md")) {
    for (const match of page.text.matchAll(/\]\(([^)\s#]+)(?:#[^)\s]*)?\)/g)) {
      if (/^[a-z]+:/.test(match[1]!)) continue;
      targets.add(new URL(match[1]!, `file:///${page.path}`).pathname.slice(1));
    }
  }
  for (const match of page.text.matchAll(/\bdocs\/[\w/-]+\.md\b/g)) targets.add(match[0]);
  return [...targets].filter((target) => !exists(target))
    .map((target) => `${page.path}: names "${target}", which does not exist`);
}

/** What a link writes after "#" to reach a heading, as GitHub makes it. */
function anchorOf(heading: string): string {
  return heading.toLowerCase().replace(/[^\p{L}\p{N}_\- ]/gu, "").trim().replace(/ /g, "-");
}

/** Links into a page lead to a heading that stands there. @param textOf "" for what is no page. */
export function checkAnchors(page: Source, textOf: (path: string) => string): string[] {
  const problems: string[] = [];
  for (const match of page.text.matchAll(/\]\(([^)\s#]*)#([^)\s]+)\)/g)) {
    const [, name, anchor] = match;
    if (/^[a-z]+:/.test(name!)) continue;
    const target = name === ""
      ? page.path
      : new URL(name!, `file:///${page.path}`).pathname.slice(1);
    const text = target === page.path ? page.text : textOf(target);
    const headings = [...text.matchAll(/^#+ (.*)$/gm)].map(([, heading]) => anchorOf(heading!));
    if (!headings.includes(anchor!) && !text.includes(`<a id="${anchor}">`)) {
      problems.push(`${page.path}: "${target}" has no heading #${anchor}`);
    }
  }
  return problems;
}

/**
 * Sections that sources and pages name, as in `docs/internals/meta.md, "Cure"` or `log-format.md, "Replay"`, exist: a heading
 * holds these words, or something set in bold does. @param textOf Text of the page with this name; "" if there is none.
 */
export function checkSections({ path, text }: Source, textOf: (path: string) => string): string[] {
  const plain = text.replace(/\n\s*(?:\/\/|\*)?\s*/g, " ");
  const named = /\b([\w-]+\.md)\)?,? "([A-Z][^"]{2,40})"(?: and "([A-Z][^"]{2,40})")?/g;
  return [...plain.matchAll(named)].flatMap(([, page, ...sections]) => {
    const titles = [...textOf(page!).matchAll(/^#+ (.*)$|\*\*([^*]+)\*\*/gm)]
      .map(([, heading, bold]) => (heading ?? bold!).toLowerCase());
    return sections.filter((section) => section !== undefined)
      .filter((section) => !titles.some((title) => title.includes(section.toLowerCase())))
      .map((section) => `${path}: ${page} has no section "${section}"`);
  });
}

/** The source with comments, texts and regular expressions blanked, so that only code is left. */
export function maskText(text: string): string {
  const skip =
    /\/\/[^\n]*|\/\*[\s\S]*?\*\/|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|`(?:\\.|[^`\\])*`|(?<=[(,=:[!&|?{};]\s*|return )\/(?![*/])(?:\\.|\[(?:\\.|[^\]\\\n])*\]|[^/\\\n])+\/[a-z]*/g;
  return text.replace(skip, (match) => match.replace(/[^\n]/g, " "));
}
