// The front for Redis clients among the servers of a onebox.

import { assertEquals } from "@std/assert";
import {
  frontTables,
  withFront,
  writeFrontSettings,
} from "../../../../../roles/tools/onebox/redis_front.ts";
import { parseState, planServers } from "../../../../../roles/tools/onebox/state.ts";

Deno.test("a onebox has one front, at the address that was asked for last", () => {
  const options = { dir: "/x", config: "" };
  const plain = planServers(1, 1, 34601);
  assertEquals(withFront(plain, { ...options, redis: "" }), plain);
  const first = withFront(plain, { ...options, redis: "127.0.0.1:6379" });
  const second = withFront(first, { ...options, redis: "127.0.0.1:6380" });
  assertEquals(second.map(({ name, address }) => `${name} ${address}`), [
    "m1 127.0.0.1:34601",
    "r1 127.0.0.1:34801",
    "f1 127.0.0.1:6380",
  ]);
  assertEquals(withFront(second, { ...options, redis: "" }), second);
  const state = { version: 1, servers: second } as const;
  assertEquals(parseState(JSON.stringify(state)), { ...state, servers: [...second] });
});

Deno.test("the front's settings are those for all servers, and its table unless they name some", () => {
  const dir = Deno.makeTempDirSync();
  try {
    const servers = withFront([], { dir, config: "", redis: "127.0.0.1:6379" });
    const written = (text: string | Uint8Array) => {
      const config = `${dir}/all.toml`;
      Deno.writeFileSync(config, typeof text === "string" ? new TextEncoder().encode(text) : text);
      writeFrontSettings(servers, { dir, config, redis: "" });
      return Deno.readTextFileSync(`${dir}/f1/data/settings.toml`);
    };
    assertEquals(
      written('log-level = "debug"\n'),
      'redis-tables = ["redis"]\nlog-level = "debug"\n',
    );
    assertEquals(written('redis-tables = ["a"]\n'), 'redis-tables = ["a"]\n');
    writeFrontSettings([...planServers(1, 1, 34601), ...servers], { dir, config: "", redis: "" });
    assertEquals(
      Deno.readTextFileSync(`${dir}/f1/data/settings.toml`),
      'redis-tables = ["redis"]\nservers = ["127.0.0.1:34801"]\n',
    );
    // As Windows saves it.
    const wide = new Uint8Array(
      Uint16Array.from('\ufeffredis-tables = ["a"]', (c) => c.charCodeAt(0)).buffer,
    );
    assertEquals(written(wide), 'redis-tables = ["a"]');
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});

Deno.test("the front's tables are made for all types, and with slots where servers take cluster clients", () => {
  const told = (settings: string) =>
    [...frontTables(settings)].map(([name, envs]) => `${name} ${[...envs].join(" ")}`);
  assertEquals(told('redis-tables = ["redis"]\n'), [
    "redis redis.types,all redis.colocate,bull:*:,rq:,dramatiq",
  ]);
  assertEquals(
    told('redis-tables = ["a", "b"]\nredis-listen = "127.0.0.1:0"\n'),
    ["a redis.types,all redis.slots,true", "b redis.types,all redis.slots,true"],
  );
});
