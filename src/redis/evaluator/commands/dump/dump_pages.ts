// Writes the payload of DUMP page by page, in the formats that payload.ts describes.

import { concatBytes } from "../../../../base/bytes.ts";
import { redisCrc64 } from "../../../../base/crc.ts";
import type { Row } from "../../formats/rows.ts";
import type { CommandContext } from "../../view/context.ts";
import {
  entryNameBytes,
  type Head,
  restOf,
  scoreOf,
  type StreamHead,
} from "../../formats/heads.ts";
import { elementPages } from "../lists.ts";
import { Collection } from "../../types/members.ts";
import {
  collect,
  countOf,
  flatMapPages,
  joinPages,
  loaded,
  mapPages,
  type Pages,
  trustedLength,
} from "../../view/paging.ts";
import { decodeFields, NAME_MAX, rowName } from "../../types/stream_entries.ts";
import { Group } from "../../types/stream_groups.ts";
import { entryPages } from "../streams/streams.ts";
import type { StructureKey } from "../../types/structure_key.ts";
import { doubleBytes, int64Bytes, lengthBytes, stringBytes } from "./dump_writer.ts";
import { VERSION } from "./payload.ts";
import { idBytes, nodeParts } from "./stream_payload.ts";
import { StringValue, stringValue } from "../../types/string_value.ts";
import { REDIS_VALUE_BYTES_MAX } from "../../../../schema/messages/write_size.ts";
import { COMPRESSED } from "./dump_reader.ts";
import { compressRun, compressRuns } from "./lzf.ts";

const STREAM_VERSION = 10;
const FIELD_TTL_VERSION = 12;
/** The byte in front of a value. */
const TYPES = { string: 0, list: 1, set: 2, hash: 4, zset: 5, stream: 19 } as const;
const HASH_WITH_TTLS = 24;
const NODE_ENTRIES = 100;
const NODE_BYTES = 1024 * 1024;

type Parts = Pages<Uint8Array>;

/** The complete payload, with its version and checksum. */
export function* payloadPages(
  context: CommandContext,
  name: Uint8Array,
  key: StructureKey,
  head: Head,
): Parts {
  let checksum = 0n;
  for (const parts of bodyPages(context, name, key, head)) {
    const page = concatBytes(parts);
    checksum = redisCrc64(page, checksum);
    yield [page];
  }
  yield [int64Bytes(checksum)];
}

function textParts(text: Uint8Array): Uint8Array[] {
  return [lengthBytes(text.length), text];
}

/** Writes the number of some items. @param size Their number according to the head. @returns The items. */
function* counted<T>(
  context: CommandContext,
  pages: () => Pages<T>,
  size?: number,
): Generator<readonly Uint8Array[], Pages<T>, undefined> {
  const all = context.mode.kind !== "paged" ? collect(pages()) : undefined;
  yield [lengthBytes(all?.length ?? trustedLength(context, size) ?? (yield* countOf(pages())))];
  return all === undefined ? pages() : [all];
}

function* bodyPages(
  context: CommandContext,
  name: Uint8Array,
  key: StructureKey,
  head: Head,
): Parts {
  if (head.type !== "string" && head.type !== "list" && head.type !== "stream") {
    return yield* collectionPages(
      context,
      yield* loaded(context, () => new Collection(context, name, head.type)),
    );
  }
  yield [Uint8Array.of(TYPES[head.type])];
  if (head.type === "stream") yield* streamPages(context, key, head);
  else if (head.type === "list") {
    const size = Number(head.next - head.first);
    yield* flatMapPages(
      yield* counted(context, () => elementPages(context, key, head), size),
      textParts,
    );
  } else if (context.mode.kind !== "paged") yield textParts(stringValue(key, head)!);
  else yield* stringPages(new StringValue(key, head));
  yield [Uint8Array.of(head.type === "stream" ? STREAM_VERSION : VERSION, 0)];
}

/** A long string is compressed if that helps, because the payload of a sparse bitmap would otherwise be too long for RESTORE. */
function* stringPages(string: StringValue): Parts {
  const { length } = string;
  const compressed = (): Parts =>
    mapPages(
      string.sparsePages(0, length),
      (part) => typeof part === "number" ? compressRun(0, part) : compressRuns(part),
    );
  let packed = 0;
  for (const page of length > REDIS_VALUE_BYTES_MAX ? compressed() : []) {
    for (const part of page) packed += part.length;
    yield [];
  }
  const isCompressed = packed > 0 && packed < length;
  if (isCompressed) yield [Uint8Array.of(COMPRESSED), lengthBytes(packed)];
  yield [lengthBytes(length)];
  yield* isCompressed ? compressed() : string.bytePages(0, length);
}

function* collectionPages(context: CommandContext, all: Collection): Parts {
  const { type, members, fieldTtls } = all.head!;
  let firstMs = Infinity;
  for (
    const times of fieldTtls ? joinPages(context, all.pages(), (rows) => all.expiries(rows)) : []
  ) {
    for (const ms of times) firstMs = Math.min(firstMs, ms || firstMs);
    yield [];
  }
  const hasTtls = firstMs !== Infinity;
  yield hasTtls
    ? [Uint8Array.of(HASH_WITH_TTLS), int64Bytes(firstMs)]
    : [Uint8Array.of(TYPES[type])];
  const partsOf = ({ sortKey, value }: Row): Uint8Array[] => {
    const parts = textParts(restOf(sortKey));
    if (type === "hash") parts.push(...textParts(value));
    else if (type === "zset") parts.push(doubleBytes(scoreOf(value)));
    return parts;
  };
  // Each field has the distance of its expiry time from the earliest one plus 1, or 0 for none.
  const withTtls = (rows: readonly Row[]): Uint8Array[] =>
    all.expiries(rows).flatMap((
      ms,
      i,
    ) => [lengthBytes(ms && ms - firstMs + 1), ...partsOf(rows[i]!)]);
  const rows = yield* counted(context, () => all.pages(), fieldTtls ? undefined : members);
  yield* hasTtls ? joinPages(context, rows, withTtls) : flatMapPages(rows, partsOf);
  yield [Uint8Array.of(hasTtls ? FIELD_TTL_VERSION : VERSION, 0)];
}

function* nodesOf(rows: Pages<Row>): Pages<readonly Row[]> {
  let [node, bytes] = [[] as Row[], 0];
  yield* flatMapPages(rows, (row) => {
    bytes += row.value.length;
    if (node.push(row) < NODE_ENTRIES && bytes < NODE_BYTES) return [];
    const full = node;
    [node, bytes] = [[], 0];
    return [full];
  });
  if (node.length > 0) yield [node];
}

/** Version 2 of the stream format. */
function* streamPages(context: CommandContext, key: StructureKey, head: StreamHead): Parts {
  let [length, first] = [0, 0n];
  const nodes = yield* counted(
    context,
    () => nodesOf(entryPages(context, key, head, 0n, NAME_MAX)),
  );
  yield* flatMapPages(nodes, (rows) => {
    length += rows.length;
    first ||= rowName(rows[0]!);
    return nodeParts(rows.map((row) => ({ name: rowName(row), fields: decodeFields(row.value) })));
  });
  yield [
    lengthBytes(length),
    ...[head.last, first, head.deleted].map(idBytes),
    lengthBytes(head.added),
    lengthBytes(head.groups.length),
  ];
  for (const group of yield* loaded(context, () => Group.all(context, key, head))) {
    const { last, read } = group.state;
    yield [stringBytes(group.name), idBytes(last), lengthBytes(BigInt.asUintN(64, BigInt(read)))];
    const pending = yield* counted(context, () => group.pendingPages());
    yield* flatMapPages(
      pending,
      ([id, { atMs, times }]) => [entryNameBytes(id), int64Bytes(atMs), lengthBytes(times)],
    );
    for (const consumers of yield* counted(context, () => group.consumerPages())) {
      yield [];
      for (const { name, seenMs } of consumers) {
        yield [stringBytes(name), int64Bytes(seenMs)];
        yield* mapPages(yield* counted(context, () => group.ownedPages(name)), entryNameBytes);
      }
    }
  }
}
