// Every kind of reply in both versions of the protocol.

import { assertEquals } from "@std/assert";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { OutBuffer } from "../../../../src/base/out_buffer.ts";
import {
  type FrontReply,
  type RespVersion,
  writeReply,
} from "../../../../src/redis/gateway/reply_writer.ts";
import type { Reply } from "../../../../src/redis/evaluator/values/reply.ts";

function written(reply: FrontReply, version: RespVersion): string {
  const out = new OutBuffer();
  writeReply(out, reply, version);
  return fromUtf8(out.take()).replaceAll("\r\n", " ").trimEnd();
}

const bytes = (text: string): Reply => ({ kind: "bytes", value: utf8(text) });
const items = [bytes("a"), { kind: "double", value: 1.5 } as Reply];

Deno.test("replies: what both versions make of them", () => {
  const cases: readonly (readonly [FrontReply, string, string])[] = [
    [{ kind: "nil" }, "$-1", "_"],
    [{ kind: "nilArray" }, "*-1", "_"],
    [{ kind: "simple", text: "OK" }, "+OK", "+OK"],
    [{ kind: "error", text: "ERR a\r\nb" }, "-ERR a  b", "-ERR a  b"],
    [{ kind: "integer", value: 0 }, ":0", ":0"],
    [{ kind: "integer", value: -12 }, ":-12", ":-12"],
    [{ kind: "integer", value: 2n ** 63n - 1n }, ":9223372036854775807", ":9223372036854775807"],
    [bytes("hello world"), "$11 hello world", "$11 hello world"],
    [bytes(""), "$0", "$0"],
    [{ kind: "double", value: 0.1 }, "$3 0.1", ",0.1"],
    [{ kind: "double", value: -Infinity }, "$4 -inf", ",-inf"],
    [{ kind: "array", items }, "*2 $1 a $3 1.5", "*2 $1 a ,1.5"],
    [{ kind: "map", items }, "*2 $1 a $3 1.5", "%1 $1 a ,1.5"],
    [{ kind: "set", items }, "*2 $1 a $3 1.5", "~2 $1 a ,1.5"],
    [{ kind: "pairs", items }, "*2 $1 a $3 1.5", "*1 *2 $1 a ,1.5"],
    [{ kind: "verbatim", text: "abc" }, "$3 abc", "=7 txt:abc"],
  ];
  for (const [reply, two, three] of cases) {
    assertEquals([written(reply, 2), written(reply, 3)], [two, three]);
  }
});
