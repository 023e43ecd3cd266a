// What an S3 store does when the other end is busy, silent, elsewhere or indiscreet. The contract itself is tested with
// real servers: tests/external/s3_store_test.ts, tests/external/s3_servers_test.ts.

import { assert, assertEquals, assertMatch } from "@std/assert";
import { utf8 } from "../../../../src/base/bytes.ts";
import { S3Store } from "../../../../storage/objects/s3_store.ts";
import { names, put, refuses } from "../../../conformance/object_store_suite.ts";

const SECRET = "very-secret-0123456789";
const KEY_ID = "KEYID0123456789";

/** A store whose other end answers by `answer`. */
async function withServer(
  answer: (request: Request, count: number) => Response | Promise<Response>,
  run: (store: S3Store, asked: string[]) => Promise<void>,
  silenceMs = 20_000,
  isForeign = false,
): Promise<void> {
  const asked: string[] = [];
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen: () => {} }, (request) => {
    asked.push(`${request.method} ${new URL(request.url).pathname}`);
    return answer(request, asked.length);
  });
  const endpoint = `http://127.0.0.1:${server.addr.port}`;
  const place = {
    endpoint,
    region: "r",
    bucket: "b",
    folder: "f/",
    keyId: KEY_ID,
    secret: SECRET,
    isForeign,
  };
  try {
    await run(new S3Store(place, { silenceMs, firstPauseMs: 1 }), asked);
  } finally {
    await server.shutdown();
  }
}

Deno.test("an S3 store that is busy is asked again, and not for ever", async () => {
  const busyTwice = (_: Request, count: number) =>
    new Response(null, { status: count < 3 ? 503 : 200 });
  await withServer(busyTwice, async (store, asked) => {
    await put(store, "a/b", utf8("x"));
    assertEquals(asked, ["PUT /b/f/a/b", "PUT /b/f/a/b", "PUT /b/f/a/b"]);
  });
  await withServer(() => new Response(null, { status: 429 }), async (store, asked) => {
    assertMatch(
      await refuses("busy", () => store.get("a/b")),
      /^Cannot read a\/b: 127.0.0.1:\d+ answ/,
    );
    assertEquals(asked.length, 6);
  });
});

Deno.test("an S3 store that is not responding or gone is unreachable", async () => {
  const release = Promise.withResolvers<void>();
  const silent = async () => {
    await release.promise;
    return new Response();
  };
  await withServer(silent, async (store, asked) => {
    assertMatch(await refuses("unreachable", () => store.get("a/b")), /is not responding$/);
    assert(asked.length <= 1, "who hangs is not asked again");
    release.resolve();
  }, 50);
  const rest = Promise.withResolvers<void>();
  const halfWay = () => {
    const start = (body: ReadableStreamDefaultController) => body.enqueue(utf8("half"));
    const pull = async (body: ReadableStreamDefaultController) => {
      await rest.promise;
      body.close();
    };
    return new Response(new ReadableStream({ start, pull }));
  };
  await withServer(halfWay, async (store) => {
    assertMatch(await refuses("unreachable", () => store.get("a/b")), /is not responding$/);
    rest.resolve();
  }, 50);
  const gone = new S3Store({
    endpoint: `http://127.0.0.1:${unusedPort()}`,
    region: "r",
    bucket: "b",
    folder: "",
    keyId: KEY_ID,
    secret: SECRET,
  }, { silenceMs: 20_000, firstPauseMs: 1 });
  const text = await refuses("unreachable", () => put(gone, "a/b", utf8("x")));
  assertMatch(text, /^Cannot write a\/b: 127.0.0.1:\d+ is unreachable: .*refused/i);
});

Deno.test("an S3 store follows no redirect elsewhere, and repeats nothing that was signed", async () => {
  const elsewhere = () => Response.redirect("http://127.0.0.1:1/other", 307);
  await withServer(elsewhere, async (store, asked) => {
    assertMatch(await refuses("wrong", () => put(store, "a", utf8("x"))), /correct "endpoint"/);
    assertEquals(asked.length, 1);
  });
  const indiscreet = (request: Request) => {
    const signed = request.headers.get("authorization")!;
    assert(signed.includes(KEY_ID));
    const body = `<Error><Code>SignatureDoesNotMatch</Code><Message>${signed} ${SECRET}</Message>` +
      `<StringToSign>${signed}</StringToSign></Error>`;
    return new Response(body, { status: 403 });
  };
  await withServer(indiscreet, async (store) => {
    const said = [
      await refuses("denied", () => put(store, "a", utf8("x"))),
      await refuses("denied", () => store.get("a")),
      await refuses("denied", () => names(store, "")),
      await refuses("denied", () => store.remove(["a"])),
    ];
    for (const text of said) {
      assertMatch(text, /^Cannot \w+ .*in the repository: HTTP status 403 SignatureDoesNotMatch$/);
    }
  });
});

Deno.test("an S3 store takes part of an answer that is whole, and no names of strangers", async () => {
  await withServer(() => new Response("0123456789"), async (store) => {
    assertEquals(await store.get("a", { offset: 3, length: 4 }), utf8("3456"));
    assertEquals(await store.get("a", { offset: 30, length: 4 }), utf8(""));
  });
  const entry = (key: string) =>
    `<Contents><Key>f/${key}</Key><LastModified>2026-12-21T10:00:00.000Z</LastModified>` +
    `<Size>7</Size></Contents>`;
  const page = `<R>${entry("a &amp; b")}${entry("a/b")}${entry("a//c")}</R>`;
  await withServer(() => new Response(page), async (store) => {
    const modifiedAt = Date.UTC(2026, 11, 21, 10);
    const all = await Array.fromAsync(store.list(""));
    assertEquals(all, [{ name: "a/b", bytes: 7, modifiedAt }]);
  });
  // What others wrote is read whole or not at all: rows would be missing.
  await withServer(
    () => new Response(page),
    async (store) => {
      assertMatch(
        await refuses("wrong", () => names(store, "")),
        /"a &amp; b" is not a valid object name/,
      );
    },
    20_000,
    true,
  );
  const days = `<R>${entry("day=1/")}${entry("day=1/x")}</R>`;
  await withServer(
    () => new Response(days),
    async (store) => {
      assertEquals(await names(store, ""), ["day=1/x"]);
    },
    20_000,
    true,
  );
});

Deno.test("an S3 store that does not end a listing, or does not say how it goes on, is wrong", async () => {
  const more = "<Contents><Key>f/a/b</Key></Contents><IsTruncated>true</IsTruncated>";
  await withServer(() => new Response(`<R>${more}</R>`), async (store, asked) => {
    assertMatch(
      await refuses("wrong", () => names(store, "")),
      /repository returned no continuation token/,
    );
    assertEquals(asked.length, 1);
  });
  const same = `<R>${more}<NextContinuationToken>x</NextContinuationToken></R>`;
  await withServer(() => new Response(same), async (store) => {
    assertMatch(
      await refuses("wrong", () => names(store, "")),
      /repository returned the same page twice/,
    );
  });
});

Deno.test("a part of an S3 object that comes as a whole is the part that the answer names", async () => {
  // As "rclone serve s3" answers: RFC 9110 has Content-Range with 206 only.
  const part = (range: string) => () =>
    new Response("3456", { headers: { "content-range": range } });
  await withServer(part("bytes 3-6/10"), async (store) => {
    assertEquals(await store.get("a", { offset: 3, length: 4 }), utf8("3456"));
    assertEquals(await store.get("a", { offset: 4, length: 2 }), utf8("45"));
    await refuses("wrong", () => store.get("a", { offset: 0, length: 4 }));
  });
});

Deno.test("bodies go to an S3 store with their MD5, as Object Lock wants it", async () => {
  const sums: (string | null)[] = [];
  const take = (request: Request) => {
    sums.push(request.headers.get("content-md5"));
    return new Response();
  };
  await withServer(take, async (store) => {
    await put(store, "a", utf8("abc"));
    assertEquals(sums, ["kAFQmDzST7DWlj99KOF/cg=="]);
  });
});

function unusedPort(): number {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  return listener.addr.port;
}
