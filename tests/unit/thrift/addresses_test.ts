// Addresses of servers as clients of Apache Pegasus are told them.

import assert from "node:assert/strict";
import { AddressBook } from "../../../src/thrift/addresses.ts";
import type { LogDetails } from "../../../src/observe/logger.ts";
import { loggerOf } from "../../../src/observe/logger.ts";

/** A book over a name service of its own. */
function bookOf(names: Record<string, string[]>, expected: string[] = []) {
  const logged: LogDetails[] = [];
  const asked: string[] = [];
  const book = new AddressBook({
    expected: () => expected,
    logger: loggerOf((_level, _message, details) => logged.push(details!)),
    resolve(host) {
      asked.push(host);
      const found = names[host];
      return found === undefined
        ? Promise.reject(new Error(`${host} is unknown`))
        : Promise.resolve(found);
    },
  });
  return { book, logged, asked, names };
}

/** Until every promise that waits for nothing else has run. */
function settled(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, 0));
}

Deno.test("AddressBook packs numbers as the original does, without a look-up", () => {
  const { book, asked } = bookOf({});
  assert.equal(book.packed("127.0.0.1:34801"), 0x7f00000187f10001n);
  assert.equal(book.packed("255.255.255.255:65535"), 0xffffffffffff0001n);
  for (const none of ["", "1.2.3.4", ":34801", "10.0.0.1:70000", "10.0.0.1:x"]) {
    assert.equal(book.packed(none), 0n, none);
  }
  assert.deepEqual(asked, []);
});

Deno.test("AddressBook knows a name after its first look-up, and follows it", async () => {
  const { book, asked, names } = bookOf({ one: ["10.0.0.1", "10.0.0.2"] });
  assert.equal(book.packed("one:1"), 0n);
  assert.equal(book.packed("one:2"), 0n);
  await settled();
  assert.equal(book.packed("one:1"), 0x0a00000100010001n);
  assert.deepEqual(asked, ["one"]);
  names.one = ["10.0.0.2", "10.0.0.1"];
  await book.refresh();
  assert.equal(book.packed("one:1"), 0x0a00000100010001n, "the same one of several");
  names.one = ["10.0.0.3"];
  await book.refresh();
  assert.equal(book.packed("one:1"), 0x0a00000300010001n);
  delete names.one;
  await book.refresh();
  assert.equal(book.packed("one:1"), 0x0a00000300010001n, "an outage of names changes nothing");
});

Deno.test("AddressBook knows expected servers before anybody asks for them", async () => {
  const { book } = bookOf({ two: ["10.0.0.2"] }, ["two:5", "10.0.0.9:5"]);
  await book.refresh();
  assert.equal(book.packed("two:6"), 0x0a00000200060001n);
});

Deno.test("AddressBook says once why a server has no address", async () => {
  const { book, logged, asked, names } = bookOf({ six: [] });
  const addresses = ["six:1", "[::1]:1", "nowhere:1"];
  for (const address of addresses) assert.equal(book.packed(address), 0n);
  await settled();
  await book.refresh();
  assert.deepEqual(logged.map(({ host, reason }) => `${host}: ${reason}`).toSorted(), [
    "[::1]: it has no IPv4 address",
    "nowhere: nowhere is unknown",
    "six: it has no IPv4 address",
  ]);
  assert.ok(!asked.includes("[::1]"));
  names.nowhere = ["10.0.0.4"];
  await book.refresh();
  assert.equal(book.packed("nowhere:1"), 0x0a00000400010001n);
});
