// A message of the duplication of Apache Pegasus, byte by byte: what the server puts behind the header of its frame, without
// the field around the request. Its own generated classes write DUPLICATED the same. docs/internals/duplication.md, "Apache Pegasus clusters".

/** Microseconds of the two mutations, which differ in their last byte. */
export const DUPLICATED_US = 0x0006_0a24_181e_4000;

// Each write of a client stands there as its client sent it. C++ names the argument 0, and Java 1.
const PUT = `
  0c0000                                    argument
  0c0001 00000004 000168 73                 key "h", "s"
  0c0002 00000001 76                        value "v"
  080003 0000000a                           expire_ts_seconds 10
  00 00`;
const MULTI_PUT = `
  0c0001
  0c0001 00000001 6d                        hash_key "m"
  0f0002 0c 00000002                        kvs
  0c0001 00000001 31 0c0002 00000001 78 00  "1" = "x"
  0c0001 00000001 32 0c0002 00000001 79 00  "2" = "y"
  080003 00000000                           expire_ts_seconds 0
  00 00`;
const REMOVE = `
  0c0001 00000005 000168 7474               key "h", "tt"
  00`;
const MULTI_REMOVE = `
  0c0001
  0c0001 00000001 6d                        hash_key "m"
  0f0002 0c 00000001 00000001 33            sort_keys "3"
  0a0003 0000000000000064                   max_count 100
  00 00`;
/** What a check_and_mutate became that deletes a row, and tells what was checked. */
const IDEMPOTENT = `
  0c0000
  0c0001 00000004 000163 6b                 key "c", "k"
  0c0002 00000000                           value
  080003 00000000
  080004 00000004                           type UT_CHECK_AND_MUTATE_REMOVE
  020005 01 020006 01                       check_value_returned, check_value_exist
  0c0007 00000002 3031                      check_value "01"
  00 00`;

/** The digits of a text with notes: they stand behind two blanks, or are none. */
function digits(text: string): string {
  return text.split("\n").map((line) => line.trim().split(/ {2}/)[0]!)
    .filter((line) => /^[0-9a-f ]+$/.test(line)).join("").replaceAll(" ", "");
}

function hex(text: string): string {
  return Array.from(new TextEncoder().encode(text), (byte) => byte.toString(16).padStart(2, "0"))
    .join("");
}

function length(digits: string): string {
  return (digits.length / 2).toString(16).padStart(8, "0");
}

/** An entry: timestamp, task_code, raw_message, cluster_id. */
function entry(task: string, raw: string, us: string): string {
  const [name, message] = [hex(`RPC_RRDB_RRDB_${task}`), digits(raw)];
  return `0a0001${us}0c0002${length(name)}${name}0c0003${length(message)}${message}03000402` + "00";
}

const FIRST = "00060a24181e4000";
const SECOND = "00060a24181e4001";

/** duplicate_request { 1: list<duplicate_entry> entries } */
export const DUPLICATED: string = "0f00010c00000005" + [
  entry("PUT", PUT, FIRST),
  entry("REMOVE", REMOVE, FIRST),
  entry("MULTI_PUT", MULTI_PUT, SECOND),
  entry("MULTI_REMOVE", MULTI_REMOVE, SECOND),
  entry("PUT", IDEMPOTENT, SECOND),
].join("") + "00";

/** Before 2.3 the fields of one entry were the request. */
export const DUPLICATED_ALONE: string = entry("PUT", PUT, FIRST);

/** A client in Java removed no sort keys of "m": the write is in the log there, and is shipped. */
export const DUPLICATED_NOTHING: string = "0f00010c00000001" + entry(
  "MULTI_REMOVE",
  `
  0c0001
  0c0001 00000001 6d                        hash_key "m"
  0f0002 0c 00000000                        sort_keys
  0a0003 0000000000000000                   max_count
  00 00`,
  FIRST,
) + "00";

/** A write that can be repeated, and one that cannot. */
export const DUPLICATED_INCR: string = "0f00010c00000002" + entry("REMOVE", REMOVE, FIRST) + entry(
  "INCR",
  `
  0c0001
  0c0001 00000004 000168 73                 key "h", "s"
  0a0002 0000000000000001                   increment
  080003 00000000                           expire_ts_seconds
  00 00`,
  FIRST,
) + "00";
