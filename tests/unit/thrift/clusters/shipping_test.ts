// What leaves for a cluster of Apache Pegasus, byte by byte, and comes back as it was.

import assert from "node:assert/strict";
import { toHex, utf8 } from "../../../../src/base/bytes.ts";
import { ThriftReader } from "../../../../src/thrift/binary.ts";
import { DUPLICATE } from "../../../../src/thrift/clusters/duplicate.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import { readBody } from "../../../../src/schema/mutation_body.ts";
import { encodeTombstone, encodeValue } from "../../../../src/schema/value_format.ts";
import { SHIP, writeOf } from "../../../../src/thrift/clusters/requests.ts";
import { written } from "../../../support/original_client.ts";

const US = 0x0006_0a24_181e_4000;
const KEY = encodeKey(utf8("h"), utf8("s"));
const ROWS = [
  { key: KEY, value: encodeValue(utf8("v"), 0xf000_0000, US, 1) },
  { key: KEY, value: encodeTombstone(US, 1) },
];

/** duplicate_request of one entry, of cluster 1, whose version counts. */
function expected(task: string, raw: string): string {
  const name = toHex(utf8(`RPC_RRDB_RRDB_${task}`));
  const length = (digits: string) => (digits.length / 2).toString(16).padStart(8, "0");
  return `0f00010c00000001` + `0a000100060a24181e4000` + `0c0002${length(name)}${name}` +
    `0c0003${length(raw)}${raw}` + `03000401` + `02000501` + "00" + "00";
}

Deno.test("Thrift shipping: a row is the write of a client that leaves it, with its version", () => {
  const [put, removal] = ROWS.map((row) =>
    toHex(written((to) => SHIP.request.write(to, { entries: [writeOf(row, 1)] })))
  );
  const argument = "0c0000";
  const key = "00000004" + "00016873";
  const fields = `0c0001${key}` + "0c00020000000176" + "080003f0000000" + "00";
  assert.equal(put, expected("PUT", `${argument}${fields}00`));
  // A delete is an empty row that has expired, because only puts are compared by version there.
  assert.equal(removal, expected("PUT", `${argument}0c0001${key}0c000200000000080003000000010000`));
});

Deno.test("Thrift shipping: what is shipped is taken as it was", () => {
  const rowsSent = ROWS.slice(0, 1);
  const entries = rowsSent.map((row) => writeOf(row, 1));
  const bytes = written((to) => SHIP.request.write(to, { entries }));
  const asked = { tableId: 1, partitionIndex: 0, isBackup: false, memo: undefined };
  const { rows, cluster } = DUPLICATE.read(new ThriftReader(bytes), asked);
  const found: string[] = [];
  readBody(rows, { put: (key, value) => found.push(`${toHex(key)} ${toHex(value)}`) });
  assert.deepEqual(found, rowsSent.map(({ key, value }) => `${toHex(key)} ${toHex(value)}`));
  assert.equal(cluster, 1);
});
