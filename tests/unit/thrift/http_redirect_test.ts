// HTTP requests that come to the port of our own protocol.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { type HttpPlace, redirectHttp } from "../../../src/thrift/http_redirect.ts";

const PLACE = { port: 34901, host: "127.0.0.1" };

function ask(text: string, place: HttpPlace = PLACE): string | undefined {
  const answer = redirectHttp(utf8(text), place);
  return answer === undefined ? undefined : fromUtf8(answer);
}

function locationOf(text: string): string | undefined {
  return /\r\nlocation: (\S+)\r\n/.exec(ask(text) ?? "")?.[1];
}

Deno.test("HTTP on the port of RPC is sent to the pages, by the name the caller used", () => {
  const get = "GET /config?name=log-level HTTP/1.1\r\n";
  const agent = "User-Agent: go-resty\r\n";
  const path = "/config?name=log-level";
  assert.equal(
    locationOf(`${get}${agent}Host: db1.example:34801\r\n\r\n`),
    `//db1.example:34901${path}`,
  );
  assert.equal(locationOf(`${get}host:[::1]:34801\r\n\r\n`), `//[::1]:34901${path}`);
  assert.equal(locationOf(`${get}\r\n`), `//127.0.0.1:34901${path}`);
  assert.equal(locationOf("POST / HTTP/1.0\r\nHost: a\r\n\r\nbody"), "//a:34901/");
  const answer = ask(`${get}\r\n`)!;
  assert.match(answer, /^HTTP\/1\.1 307 /);
  const [head, body] = answer.split("\r\n\r\n");
  assert.match(head!, new RegExp(`content-length: ${body!.length}\r\n`));
});

Deno.test("HTTP on the port of RPC waits for the whole head, up to a limit", () => {
  const request = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";
  for (let length = 4; length < request.length; length++) {
    assert.equal(ask(request.slice(0, length)), undefined, String(length));
  }
  assert.match(ask(request)!, /^HTTP\/1\.1 307 /);
  assert.match(ask(`GET /${"x".repeat(20_000)}`)!, /^HTTP\/1\.1 431 /);
});

Deno.test("HTTP on the port of RPC: what is no path is refused, and a server may have no pages", () => {
  const lines = [
    "GET http://a/ HTTP/1.1",
    "GET /a b HTTP/1.1",
    "GET / HTTP/2",
    "POST",
    "GET /\u00e4 HTTP/1.1",
  ];
  for (const line of lines) assert.match(ask(`${line}\r\n\r\n`)!, /^HTTP\/1\.1 400 /, line);
  assert.match(ask("GET / HTTP/1.1\r\n\r\n", { ...PLACE, port: 0 })!, /404[\s\S]*--http/);
  // Nothing that a caller sends makes a header of its own.
  const split = ask("GET / HTTP/1.1\r\nHost: a\rset-cookie: x\r\n\r\n")!;
  assert.doesNotMatch(split, /set-cookie/);
});
