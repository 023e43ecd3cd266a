// Which peers the handshake accepts.

import assert from "node:assert/strict";
import { decodeHello, encodeHello, misfit } from "../../../src/rpc/identity/hello.ts";
import { encode } from "../../../src/schema/codec/codec.ts";
import { bytes, str, struct, u16, u32 } from "../../../src/schema/codec/field.ts";

const OWN = { cluster: "c", node: "", role: "meta" };
const FIELDS = {
  ...{ version: u16, versionMin: u16, cluster: str, node: str, role: str },
  ...{ user: str, nonce: bytes, signature: bytes, mechanism: str, features: u32 },
};
const PEER = {
  ...{ version: 1, versionMin: 1, cluster: "c", node: "", role: "client", user: "" },
  ...{ nonce: new Uint8Array(), signature: new Uint8Array(), mechanism: "", features: 15 },
};

Deno.test("A peer of protocol 1 is accepted only if its HELLO has the store", () => {
  const old = decodeHello(encode(struct(FIELDS), PEER));
  assert.match(misfit(OWN, old), /The client runs a build that is no longer supported/);
  const previous = decodeHello(encode(struct({ ...FIELDS, store: str }), { ...PEER, store: "" }));
  assert.equal(misfit(OWN, previous), undefined);
});

Deno.test("This build announces protocols 1 to 2, with all feature bits", () => {
  const { versionMin, version, features, store } = decodeHello(encodeHello(OWN));
  assert.deepEqual([versionMin, version, features, store], [1, 2, 15, ""]);
});
