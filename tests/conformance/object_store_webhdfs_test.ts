// The store for HDFS against a stand-in for Hadoop, as a namenode behaves and as HttpFS does.

import { assertEquals, assertMatch } from "@std/assert";
import { utf8 } from "../../src/base/bytes.ts";
import { Stores } from "../../storage/objects/stores.ts";
import { WebHdfsStore } from "../../storage/objects/webhdfs_store.ts";
import { shiftClock } from "../support/shifted_clock.ts";
import { names, put, refuses, testObjectStore } from "./object_store_suite.ts";
import { WebHdfsStandIn } from "./webhdfs_stand_in.ts";

const TOKEN = "secret-token";

function openHdfs(
  { isHttpFs = false, isOld = false, datanodes = [] as string[], token = TOKEN } = {},
) {
  const server = new WebHdfsStandIn({ isHttpFs, isOld, token: TOKEN });
  const { endpoint } = server;
  const place = { endpoint, folder: "/backup/east", datanodes, user: "", token };
  const store = new WebHdfsStore(place, { silenceMs: 20_000, firstPauseMs: 1 });
  return { server, store, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() };
}

testObjectStore("WebHDFS store", () => Promise.resolve(openHdfs()));
testObjectStore("HttpFS store", () => Promise.resolve(openHdfs({ isHttpFs: true })));
testObjectStore(
  "HttpFS store before Hadoop 3.3",
  () => Promise.resolve(openHdfs({ isHttpFs: true, isOld: true })),
);

Deno.test("HttpFS store: a folder that is not empty is asked about once", async () => {
  await using opened = openHdfs({ isHttpFs: true });
  const { server, store } = opened;
  await put(store, "a/b", utf8("x"));
  await put(store, "a/c", utf8("x"));
  server.asked.length = 0;
  await store.remove(["a/b"]);
  assertEquals(server.asked, [
    "DELETE DELETE /backup/east/a/b",
    "DELETE DELETE /backup/east/a",
  ]);
});

Deno.test("WebHDFS store: a rename whose answer was lost has happened", async () => {
  for (const isHttpFs of [false, true]) {
    await using opened = openHdfs({ isHttpFs });
    const { server, store } = opened;
    server.lostAnswers.add("RENAME");
    await put(store, "a/b", utf8("x"));
    assertEquals(server.lostAnswers.size, 0);
    assertEquals(await store.get("a/b"), utf8("x"));
  }
});

Deno.test("WebHDFS store: an object appears under its name when it is whole", async () => {
  await using opened = openHdfs();
  const { server, store } = opened;
  await put(store, "a/b", utf8("x"));
  await put(store, "a/b", utf8("x"));
  const written = server.asked.filter((line) => line.startsWith("PUT CREATE"));
  assertEquals(written.some((line) => line.endsWith("/a/b")), false);
  assertEquals(written.length, 4, "asked the namenode, and sent to the datanode");
  assertEquals([...server.nodes.keys()].filter((path) => path.includes("new~/")), []);
});

Deno.test("WebHDFS store: unfinished uploads are deleted after a day on the namenode's clock", async () => {
  await using opened = openHdfs();
  const { server, store } = opened;
  const folder = "/backup/east/new~";
  server.nodes.set(folder, { modifiedAt: 0 });
  for (const [name, hours] of [["old", 25], ["young", 23]] as const) {
    const modifiedAt = Date.now() - hours * 3_600_000;
    server.nodes.set(`${folder}/${name}`, { body: utf8("half"), modifiedAt });
  }
  // The stand-in shares this process's clock, so it gets the dates of its files from before the step.
  const now = Date.now();
  const set = server.nodes.set.bind(server.nodes);
  server.nodes.set = (path, node) => set(path, Object.assign(node, { modifiedAt: now }));
  using _step = shiftClock(Date, 48 * 3_600_000);
  await put(store, "a/b", utf8("x"));
  const left = [...server.nodes.keys()].filter((path) => path.startsWith(`${folder}/`));
  assertEquals(left, [`${folder}/young`]);
});

Deno.test("WebHDFS store: bodies go only to hosts that the operator allows", async () => {
  const toStranger = async (datanodes: string[]) => {
    await using opened = openHdfs({ datanodes });
    const { server, store } = opened;
    server.datanodeHost = "localhost";
    return await put(store, "a/b", utf8("x")).then(() => "done", (error) => error.message);
  };
  assertMatch(
    await toStranger([]),
    /redirected to http:\/\/localhost:\d+, which "datanodes" does not al/,
  );
  assertMatch(await toStranger(["dn1.example", "*.localhost"]), /does not allow/);
  assertEquals(await toStranger(["dn1.example", "localhost"]), "done");
});

Deno.test("WebHDFS store: refusals are told by their names, and the token is not", async () => {
  await using opened = openHdfs({ token: "another-token" });
  const { store } = opened;
  const said = [
    await refuses("denied", () => put(store, "a", utf8("x"))),
    await refuses("denied", () => store.get("a")),
    await refuses("denied", () => names(store, "")),
    await refuses("denied", () => store.remove(["a"])),
  ];
  for (const text of said) {
    assertMatch(text, /^Cannot \w+ \w* ?in the repository: HTTP status 401 SecurityException$/);
  }
});

Deno.test("WebHDFS store: quota, safe mode and standby are what callers can act on", async () => {
  await using opened = openHdfs();
  const { server, store } = opened;
  await put(store, "a", utf8("x"));
  const fail = (exception: string) =>
    server.failures.push(() => Response.json({ RemoteException: { exception } }, { status: 403 }));
  fail("DSQuotaExceededException");
  await refuses("full", () => put(store, "b", utf8("x")));
  fail("SafeModeException");
  await refuses("busy", () => put(store, "b", utf8("x")));
  fail("StandbyException");
  await refuses("busy", () => store.get("a"));
  server.failures.push(() => new Response(null, { status: 503 }));
  assertEquals(await store.get("a"), utf8("x"));
});

Deno.test("WebHDFS store: an acknowledged upload that was not stored replaces nothing", async () => {
  await using opened = openHdfs();
  const { server, store } = opened;
  await put(store, "a", utf8("x"));
  server.isOverQuota = true;
  for (const name of ["a", "b"]) {
    assertMatch(await refuses("full", () => put(store, name, utf8("x"))), /only 0 of 1 bytes/);
  }
  assertEquals(await names(store, ""), ["a"]);
  assertEquals(await store.get("a"), utf8("x"));
});

Deno.test("WebHDFS store: the status alone does not make an object forbidden or absent", async () => {
  await using opened = openHdfs();
  const { server, store } = opened;
  await put(store, "empty", new Uint8Array());
  assertEquals(await store.get("empty", { offset: 5, length: 1 }), new Uint8Array());
  server.isInSafeMode = true;
  assertMatch(await refuses("busy", () => put(store, "a", utf8("x"))), /is in safe mode\.$/);
  await refuses("busy", () => store.remove(["empty"]));
  for (const action of [() => names(store, ""), () => store.get("a"), () => store.remove(["a"])]) {
    server.failures.push(() => new Response("This is a Hadoop IPC port", { status: 404 }));
    assertMatch(await refuses("denied", action), /HTTP port/);
  }
});

Deno.test("WebHDFS store: files of others are all listed, or the one that cannot be is named", async () => {
  await using opened = openHdfs();
  const { server } = opened;
  const entry = `[lake]\nurl = "${
    server.endpoint.replace("http:", "webhdfs:")
  }/lake"\ntoken-file = "/t"`;
  const readText = (path: string) => path === "/t" ? TOKEN : entry;
  const store = await new Stores("/s.toml", readText).open("lake", "in", "read");
  const add = (...paths: string[]) =>
    paths.forEach((path) => server.nodes.set(path, { modifiedAt: 0 }));
  add("/lake/in", "/lake/in/day=1", "/lake/in/new~");
  server.nodes.set("/lake/in/day=1/a.csv", { body: utf8("x"), modifiedAt: 0 });
  assertEquals(await names(store, ""), ["day=1/a.csv"]);
  add("/lake/in/day 2");
  assertMatch(await refuses("wrong", () => names(store, "")), /"day 2" is not a valid object/);
});

Deno.test("WebHDFS store: the operator's file says where it is and who asks", async () => {
  await using opened = openHdfs();
  const { server } = opened;
  const url = server.endpoint.replace("http:", "webhdfs:");
  const entry = `[lake]\nurl = "${url}/backup/"\ndatanodes = "other"\ntoken-file = "/t"\n`;
  const readText = (path: string) => path === "/t" ? `${TOKEN}\n` : entry;
  const store = await new Stores("/s.toml", readText).open("lake", "east");
  await put(store, "a/b", utf8("x"));
  assertEquals(server.nodes.get("/backup/east/a/b")?.body, utf8("x"));
});
