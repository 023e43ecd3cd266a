// Generates docs/reference/client-api.md from the declarations and JSDoc comments of the client library, and from the
// examples in docs/examples/api. It reads the sources as text, which works because `deno fmt` fixes their layout.
// Invariant: generation fails if a public member has no description, or a public method has no example.

import { code, escaped, pageHeader, table } from "./markdown.ts";

type Declared = readonly [name: string, path: string];

const FUNCTIONS: readonly Declared[] = [
  ["openCluster", "client/mod.ts"],
  ["encodeOrderedKey", "client/typed/ordered_keys.ts"],
  ["decodeOrderedKey", "client/typed/ordered_keys.ts"],
  ["errorName", "base/errors.ts"],
  ["metersBetween", "client/geo/cells.ts"],
];

const CLASSES: readonly Declared[] = [
  ["Cluster", "client/cluster.ts"],
  ["TypedTable", "client/typed/typed_table.ts"],
  ["Table", "client/table.ts"],
  ["Scan", "client/scanner.ts"],
  ["ChangeFeed", "client/feed/changes.ts"],
  ["Transaction", "client/transactions/typed.ts"],
  ["TypedTransactionTable", "client/transactions/typed.ts"],
  ["TransactionTable", "client/transactions/workspace.ts"],
  ["StoreError", "base/errors.ts"],
  ["DecodeError", "client/typed/decode_error.ts"],
  ["GeoTable", "client/geo/geo_table.ts"],
  ["Admin", "client/admin.ts"],
  ["Users", "client/users.ts"],
  ["Backups", "client/backups.ts"],
  ["Restores", "client/restores.ts"],
  ["Regions", "client/regions.ts"],
];

/** Classes whose members also belong to the class that extends them. */
const BASES: Readonly<Record<string, Declared>> = {
  Table: ["StructureTable", "client/redis/structure_table.ts"],
};

const OPTIONS: readonly Declared[] = [
  ["OpenOptions", "client/mod.ts"],
  ["ClusterOptions", "client/cluster.ts"],
  ["ClientSecurityOptions", "client/mod.ts"],
  ["CloseOptions", "client/cluster.ts"],
  ["TableOptions", "client/cluster.ts"],
  ["TypedTableOptions", "client/cluster.ts"],
  ["CallOptions", "client/options.ts"],
  ["ReadOptions", "client/options.ts"],
  ["RowReadOptions", "client/options.ts"],
  ["WriteOptions", "client/options.ts"],
  ["SetOptions", "client/options.ts"],
  ["ListOptions", "client/list.ts"],
  ["ListAllOptions", "client/list_all.ts"],
  ["Page", "client/list.ts"],
  ["Entry", "client/typed/types.ts"],
  ["SortKeyRange", "client/options.ts"],
  ["MultiGetRange", "client/options.ts"],
  ["Check", "client/options.ts"],
  ["ScanOptions", "client/scan_plan.ts"],
  ["FullScanOptions", "client/scan_plan.ts"],
  ["ChangesOptions", "client/feed/changes.ts"],
  ["TransactionOptions", "client/transactions/scope.ts"],
  ["TransactionSetOptions", "client/transactions/workspace.ts"],
  ["TransactionRange", "client/transactions/workspace.ts"],
  ["CreateTableOptions", "client/admin.ts"],
  ["ReadyOptions", "client/admin.ts"],
];

const EXAMPLE_FILES = ["rows.ts", "admin.ts"];

/** A JSDoc comment. */
interface Doc {
  readonly text: string;
  readonly tags: readonly (readonly [tag: string, text: string])[];
}

interface Member {
  readonly name: string;
  readonly isMethod: boolean;
  /** One for each overload. Of a property, its type. */
  readonly signatures: string[];
  readonly doc: Doc;
}

const DOC = String.raw`/\*\*(?:(?!\*/)[^])*\*/\n`;
const MEMBER = new RegExp(
  String
    .raw`^(  ${DOC})?  ((?:(?:abstract|override|async|declare|readonly|get) )*)\*?(\w+)(?=[(<?:])`,
  "gm",
);

function read(path: string): string {
  return Deno.readTextFileSync(new URL(`../../../${path}`, import.meta.url));
}

function parseDoc(comment = ""): Doc {
  const plain = comment.replace(/\/\*\*|\*\/|^\s*\*(?!\/)/gm, " ")
    .replace(/\{@link ([\w.]+)\}/g, "`$1`").replace(/\s+/g, " ");
  const [text, ...rest] = plain.split(/ @(param|returns|throws|default|internal|example)\b/);
  const tags = rest.flatMap((tag, i) => i % 2 === 0 ? [[tag, rest[i + 1]!.trim()] as const] : []);
  return { text: text!.trim(), tags };
}

function tagOf(doc: Doc, name: string): string | undefined {
  return doc.tags.find(([tag]) => tag === name)?.[1];
}

/** The declaration at the start of a text, up to its body or its semicolon. */
function declarationAt(text: string): { readonly text: string; readonly hasBody: boolean } {
  const end = /(?: \{|;)\n/g;
  for (const { index, 0: found } of text.matchAll(end)) {
    const head = text.slice(0, index);
    const isBalanced = head.split(/[({]/).length === head.split(/[)}]/).length;
    // A brace after a colon opens an object type.
    if (isBalanced && !/[:<]$/.test(head)) return { text: head, hasBody: found !== ";\n" };
  }
  throw new Error(`Cannot find the end of the declaration "${text.slice(0, 60)}"`);
}

function find(kinds: string, [name, path]: Declared): { readonly doc: Doc; readonly text: string } {
  const pattern = `^(${DOC})?(?:export )?(?:abstract )?((?:${kinds}) ${name}\\b[^]*?\\n}\\n)`;
  const found = new RegExp(pattern, "m").exec(read(`src/${path}`));
  if (found === null) throw new Error(`src/${path} does not declare ${name}`);
  return { doc: parseDoc(found[1]), text: found[2]! };
}

function membersOf(declaration: string): Member[] {
  const members = new Map<string, Member>();
  const body = declaration.slice(declaration.indexOf("{\n"));
  for (const found of body.matchAll(MEMBER)) {
    const [whole, comment, modifiers, name] = found as unknown as [string, string, string, string];
    const { text, hasBody } = declarationAt(body.slice(found.index + whole.length - name.length));
    const isMethod = !modifiers.includes("get ") && /^\w+[(<]/.test(text);
    const isOptional = text.startsWith(`${name}?`);
    const signature = isMethod
      ? text.replaceAll("\n  ", "\n").replace(/\b(transactions|operator|rpc)\.(?=[A-Z])/g, "")
      : text.replace(/^\w+(\(\))?\??: /, "").replace(/\/\*\*[^]*?\*\/|readonly (?=\w+\??:)/g, "")
        .replace(/\s+/g, " ").replace(isOptional ? / \| undefined$/ : /$/, "");
    const known = members.get(name);
    if (known === undefined) {
      members.set(name, { name, isMethod, signatures: [signature], doc: parseDoc(comment) });
    } else if (!hasBody) known.signatures.push(signature);
  }
  return [...members.values()];
}

/** The blocks of the example files, by the name in the comment above each. */
function readExamples(): Map<string, string> {
  const source = EXAMPLE_FILES.map((name) => read(`docs/examples/api/${name}`)).join("\n");
  const blocks = source.matchAll(/^\/\/ ([\w.]+)\n\{\n([^]*?)\n\}$/gm);
  return new Map(Array.from(blocks, ([, name, body]) => [name!, body!.replace(/^ {2}/gm, "")]));
}

function fenced(text: string): string[] {
  return ["```ts", text, "```", ""];
}

function description(name: string, doc: Doc): string {
  if (doc.text === "") throw new Error(`${name} needs a JSDoc comment, or the tag @internal`);
  return escaped(doc.text);
}

/** Takes the method's example out of `examples`. */
function methodSection(name: string, member: Member, examples: Map<string, string>): string[] {
  const example = examples.get(name);
  if (example === undefined) throw new Error(`${name} needs an example in docs/examples/api`);
  examples.delete(name);
  const notes = member.doc.tags.flatMap(([tag, text]) => {
    if (tag === "param") return [`- ${escaped(text.replace(/^(\w+)/, "`$1`:"))}`];
    if (tag === "returns") return [`- Returns: ${escaped(text)}`];
    return tag === "throws" ? [`- Throws: ${escaped(text.replace("{StoreError} ", ""))}`] : [];
  });
  return [
    `### ${name}`,
    "",
    ...fenced(member.signatures.join("\n")),
    description(name, member.doc),
    "",
    ...(notes.length === 0 ? [] : [...notes, ""]),
    ...fenced(example),
  ];
}

function classSection(declared: Declared, examples: Map<string, string>): string[] {
  const [owner] = declared;
  const { doc, text } = find("class|interface", declared);
  const base = BASES[owner];
  const all = [...membersOf(text), ...(base ? membersOf(find("class", base).text) : [])];
  const isInternal = (member: Member) => tagOf(member.doc, "internal") !== undefined;
  const internal = new Set(all.filter(isInternal).map(({ name }) => name));
  internal.delete("constructor");
  const members = all.filter((member) => !isInternal(member));
  const properties = members.filter((member) => !member.isMethod).map(
    ({ name, signatures, doc }) => {
      return [
        code(name),
        code(signatures[0]!.replaceAll("`", "")),
        description(`${owner}.${name}`, doc),
      ];
    },
  );
  const internalNote = `Internal members, which only the server uses: ${
    [...internal].map(code).join(", ")
  }.`;
  return [
    `## ${owner}`,
    "",
    description(owner, doc),
    "",
    ...(internal.size === 0 ? [] : [internalNote, ""]),
    ...(properties.length === 0
      ? []
      : [...table(["Property", "Type", "Description"], properties), ""]),
    ...members.filter((member) => member.isMethod)
      .flatMap((member) => methodSection(`${owner}.${member.name}`, member, examples)),
  ];
}

function functionSection(declared: Declared, examples: Map<string, string>): string[] {
  const [name] = declared;
  const { doc, text } = find("function", declared);
  const signatures = [declarationAt(text.slice("function ".length)).text];
  return methodSection(name, { name, isMethod: true, signatures, doc }, examples);
}

function optionsSection(declared: Declared): string[] {
  const [name] = declared;
  const { doc, text } = find("interface", declared);
  const bases = /^[^{]*\sextends ([^{]*) \{/.exec(text)?.[1];
  const rows = membersOf(text).map((member) => [
    code(member.name),
    code(member.signatures[0]!),
    escaped(tagOf(member.doc, "default") ?? ""),
    escaped(member.doc.text),
  ]);
  return [
    `### ${name}`,
    "",
    description(name, doc) + (bases === undefined ? "" : ` It extends ${code(bases)}.`),
    "",
    ...table(["Field", "Type", "Default", "Description"], rows),
    "",
  ];
}

/** The whole page. @throws {Error} If a description or an example is missing, or an example has no method */
export function clientApiPage(): string {
  const examples = readExamples();
  const setup = /^\/\/ Setup\n([^]*?)\n\n/m.exec(read("docs/examples/api/rows.ts"))![1]!;
  const sections = ["Functions", ...CLASSES.map(([name]) => name), "Options"];
  const lines = [
    ...pageHeader("Client API reference", "src/client and docs/examples/api"),
    "This page lists every public function and method of the TypeScript client. The",
    "[client guide](../develop/client-typescript.md) explains how they work together. Calls fail with a",
    "[StoreError](#storeerror). `Data` is `Uint8Array | string`, where a string stands for its UTF-8 bytes.",
    "",
    sections.map((name) => `[${name}](#${name.toLowerCase()})`).join(" · "),
    "",
    "The examples use the following declarations, and `admin` is `cluster.admin`. A comment shows the output",
    "that an example has in [rows.ts](../examples/api/rows.ts), which runs all examples on rows in sequence.",
    "",
    ...fenced(setup),
    "## Functions",
    "",
    ...FUNCTIONS.flatMap((declared) => functionSection(declared, examples)),
    ...CLASSES.flatMap((declared) => classSection(declared, examples)),
    "## Options",
    "",
    ...OPTIONS.flatMap(optionsSection),
  ];
  if (examples.size > 0) throw new Error(`These examples have no method: ${[...examples.keys()]}`);
  return lines.join("\n");
}
