// The state of meta as a file: for a copy before maintenance, and to move it from one store to another. JSON
// that people can read, with a checksum over everything in it. See docs/operate/disaster-recovery.md, "Moving the metadata store".

import { crc32 } from "../../src/base/crc.ts";
import { fromHex, fromUtf8, toHex, utf8 } from "../../src/base/bytes.ts";
import { threadScheduler } from "../../src/runtime/scheduler.ts";

const FORMAT = "pegasus meta state";
const VERSION = 1;
const NODES_PER_TURN = 500;

/** One node of the tree. */
export interface StateNode {
  readonly path: string;
  readonly value: Uint8Array;
}

/** What a file holds. */
export interface StateFile {
  readonly cluster: string;
  /** When it was made, as people write it. */
  readonly exportedAt: string;
  /** Parents before their children. */
  readonly nodes: readonly StateNode[];
}

/** A node's value as it stands in the file: JSON as such, anything else in hex. */
interface PlainNode {
  readonly path: string;
  readonly json?: unknown;
  readonly hex?: string;
}

/**
 * Text of the file, in pieces of some 100 KB: a leader goes on with its work meanwhile, and to put 20 MB into one string
 * would be a step of 60 ms.
 */
export async function encodeState({ cluster, exportedAt, nodes }: StateFile): Promise<string[]> {
  // What is summed up is the text without its line breaks.
  let sum = crc32(utf8(`${JSON.stringify({ cluster, exportedAt }).slice(0, -1)},"nodes":[`));
  const pieces = [""];
  for (let at = 0; at < nodes.length; at += NODES_PER_TURN) {
    const lines = nodes.slice(at, at + NODES_PER_TURN).map((node) => JSON.stringify(plainOf(node)));
    const comma = at === 0 ? "" : ",";
    sum = crc32(utf8(`${comma}${lines.join(",")}`), sum);
    // One node per line: made to be read, searched and compared.
    pieces.push(`${comma}\n    ${lines.join(",\n    ")}`);
    await threadScheduler.yield();
  }
  const head = { format: FORMAT, version: VERSION, crc32: hex(crc32(utf8("]}"), sum)) };
  pieces[0] = `${JSON.stringify({ ...head, cluster, exportedAt }).slice(0, -1)},"nodes":[`;
  pieces.push("\n]}\n");
  return pieces;
}

/** @throws {Error} If the text is no such file, or was changed. */
export function decodeState(text: string): StateFile {
  let file: unknown;
  try {
    file = JSON.parse(text);
  } catch (cause) {
    throw new Error("It is not JSON, or is truncated", { cause });
  }
  const { format, version, crc32, cluster, exportedAt, nodes } = (file ?? {}) as Record<
    string,
    unknown
  >;
  if (format !== FORMAT) throw new Error(`It is not in the format "${FORMAT}"`);
  if (version !== VERSION) {
    throw new Error(`It has version ${version}, but this program supports ${VERSION}`);
  }
  if (crc32 !== checksum(JSON.stringify({ cluster, exportedAt, nodes }))) {
    throw new Error("Its checksum does not match: it was modified or is incomplete");
  }
  const read = (nodes as PlainNode[]).map(({ path, json, hex }) => ({
    path,
    value: hex === undefined ? utf8(JSON.stringify(json)) : fromHex(hex)!,
  }));
  return { cluster: String(cluster), exportedAt: String(exportedAt), nodes: read };
}

function plainOf({ path, value }: StateNode): PlainNode {
  try {
    const text = fromUtf8(value);
    const json: unknown = JSON.parse(text);
    // Only what comes back byte for byte.
    if (JSON.stringify(json) === text) return { path, json };
  } catch {
    // Not JSON.
  }
  return { path, hex: toHex(value) };
}

function checksum(body: string): string {
  return hex(crc32(utf8(body)));
}

function hex(sum: number): string {
  return sum.toString(16).padStart(8, "0");
}
