// The commands of the onebox with real servers: they find their servers however the directory is written, only one of
// them works on it at a time, and an interrupted start leaves nothing behind.

import assert from "node:assert/strict";
import { readState } from "../../roles/tools/onebox/state.ts";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";
import { waitFor } from "../support/wait.ts";
import { assertNames } from "../support/errors.ts";
import { MAIN } from "../support/program.ts";

const PERMISSIONS = ["read", "write", "net", "env", "sys", "ffi", "run"];
const SMALL = ["--detach", "--replicas=1", "--shards=1", "--port-base=0"];
const WAIT_MS = 60_000;

interface Said {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/** A directory for a onebox, and the commands for it. */
class Place {
  /** Nothing is there yet. */
  readonly dir: string;
  readonly parent = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-onebox-" }));

  constructor(name: string) {
    this.dir = `${this.parent}/${name}`;
  }

  command(...words: readonly string[]): Deno.Command {
    const allowed = PERMISSIONS.map((name) => `--allow-${name}`);
    return new Deno.Command(Deno.execPath(), {
      args: ["run", "--quiet", "--no-prompt", ...allowed, MAIN, "onebox", ...words],
      cwd: this.parent,
      env: { NO_COLOR: "1" },
      stdout: "piped",
      stderr: "piped",
    });
  }

  async onebox(...words: readonly string[]): Promise<Said> {
    const { code, stdout, stderr } = await this.command(...words).output();
    const decoder = new TextDecoder();
    return { code, out: decoder.decode(stdout), err: decoder.decode(stderr) };
  }

  /** Output of a command that has to succeed. */
  async done(...words: readonly string[]): Promise<string> {
    const { code, out, err } = await this.onebox(...words);
    assert.equal(code, 0, `${words.join(" ")}: ${out}${err}`);
    return out;
  }

  /** Process ids of the servers of this directory, known to the state or not. */
  servers(): number[] {
    const { stdout } = new Deno.Command("ps", { args: ["-eo", "pid=,args="] }).outputSync();
    return new TextDecoder().decode(stdout).split("\n")
      .filter((line) => line.includes(`--data-dir=${this.parent}/`))
      .map((line) => Number.parseInt(line));
  }
}

async function inPlace(story: (place: Place) => Promise<void>, name = "box"): Promise<void> {
  const place = new Place(name);
  try {
    await story(place);
  } finally {
    for (const pid of place.servers()) Deno.kill(pid, "SIGKILL");
    await waitFor(() => place.servers().length === 0);
  }
  Deno.removeSync(place.parent, { recursive: true });
}

Deno.test("onebox finds its servers however the directory is written", async () => {
  await inPlace(async (place) => {
    const { dir, parent } = place;
    await place.done("start", ...SMALL, "--dir", dir);
    Deno.symlinkSync(dir, `${parent}/link`);
    const above = `../${parent.split("/").at(-1)}/box`;
    for (const written of [`${dir}/`, "box", "./box/", above, "link"]) {
      const servers = JSON.parse(await place.done("list", "--json", "--dir", written));
      const states = servers.map(({ state }: { state: string }) => state);
      assert.deepEqual(states, ["running", "running"], written);
    }
    const cleared = await place.onebox("clear", "--dir", `${dir}/`);
    assert.equal(cleared.code, 1);
    assertNames(cleared.err, "m1, r1");
    assert.equal(await place.done("stop", "--dir", `${dir}/`), "Stopped m1, r1\n");
    assert.deepEqual(place.servers(), []);
    await place.done("start", ...SMALL, "--dir", "./box/");
    assert.equal(await place.done("stop", "--dir", "box"), "Stopped m1, r1\n");
    assert.deepEqual(place.servers(), []);
  });
});

Deno.test("onebox starts its servers once when it is started twice at a time", async () => {
  await inPlace(async (place) => {
    const start = () => place.onebox("start", ...SMALL, "--dir", place.dir);
    const said = await Promise.all([start(), start()]);
    assert.deepEqual(said.map(({ code }) => code).sort(), [0, 1], JSON.stringify(said));
    const refused = said.find(({ code }) => code === 1)!;
    assert.match(refused.err, /^A onebox is running in ".*box" \(m1, r1\)/m);
    const known = readState(place.dir)!.servers.map(({ pid }) => pid);
    assert.deepEqual(place.servers().sort(), known.sort());
    // Both want the same server: one starts it.
    await place.done("kill", "1", "--dir", place.dir);
    const again = () => place.onebox("start-one", "1", "--dir", place.dir);
    const codes = (await Promise.all([again(), again()])).map(({ code }) => code);
    assert.deepEqual(codes.sort(), [0, 1]);
    await place.done("stop", "--dir", place.dir);
    assert.deepEqual(place.servers(), []);
  });
});

Deno.test("onebox starts servers one by one in any order, each of which finds the others", async () => {
  await inPlace(async (place) => {
    await place.done("start", ...SMALL, "--dir", place.dir);
    const servers = () => readState(place.dir)!.servers;
    for (const name of ["m1", "r1"]) await place.done("kill", name, "--dir", place.dir);
    const first = place.onebox("start-one", "r1", "--dir", place.dir);
    await waitFor("r1 does not start", () => servers()[1]!.pid > 0);
    await place.done("start-one", "m1", "--dir", place.dir);
    assert.deepEqual(await first.then(({ code, err }) => [code, err]), [0, ""]);
    await place.done("stop", "--dir", place.dir);
    // Everything is below the one directory.
    assert.deepEqual([...Deno.readDirSync(place.parent)].map(({ name }) => name), ["x, y"]);
  }, "x, y");
});

Deno.test("onebox starts its servers with the disks that they were given", async () => {
  await inPlace(async (place) => {
    await place.done("start", ...SMALL, "--dir", place.dir);
    const { servers } = readState(place.dir)!;
    const [meta, replica] = ["meta", "replica"].map((role) =>
      servers.find((one) => one.role === role)!.address
    );
    const client = openCluster({ meta: [meta!], timeoutMs: WAIT_MS });
    try {
      const disk = `${place.parent}/a, b`;
      const listed = `ssd2:${disk.replace(",", "\\,")}`;
      await client.admin.remoteCommand(replica!, "add-disk", [listed]);
      await client.admin.createTable("later", { partitionCount: 4, replicaCount: 1 });
      const keys = Array.from({ length: 50 }, (_, i) => `k${i}`);
      const table = client.table("later");
      for (const key of keys) await table.set(key, "s", key);
      assert.notEqual([...Deno.readDirSync(`${disk}/replicas`)].length, 0);
      await place.done("stop", "--dir", place.dir);
      await place.done("start", ...SMALL, "--dir", place.dir);
      for (const key of keys) assert.equal(fromUtf8((await table.get(key, "s"))!), key);
      // A second one, after a start that knew of the first.
      await client.admin.remoteCommand(replica!, "add-disk", [`ssd3:${place.parent}/c`]);
      await place.done("stop", "--dir", place.dir);
      await place.done("start", ...SMALL, "--dir", place.dir);
      for (const key of keys) assert.equal(fromUtf8((await table.get(key, "s"))!), key);
      await place.done("stop", "--dir", place.dir);
      const said = await place.done("clear", "--dir", place.dir);
      assert.ok(said.includes(`the directories from add_disk are kept: ${listed},ssd3:`), said);
    } finally {
      await client.close();
    }
  });
});

Deno.test("onebox runs clusters of other names, and confuses none with another", async () => {
  await inPlace(async (place) => {
    const { dir } = place;
    await place.done("start", ...SMALL, "--cluster=west", "--dir", dir);
    assert.equal(await place.done("stop", "--dir", dir), "Stopped m1, r1\n");
    const other = await place.onebox("start", ...SMALL, "--cluster=east", "--dir", dir);
    assert.equal(other.code, 1);
    assertNames(other.err, '"west"', "--dir", '"east"');
    // It keeps its name: its servers would refuse another one.
    await place.done("start", "--detach", "--dir", dir);
    await place.done("stop", "--cluster=west", "--dir", dir);
  });
});

Deno.test("onebox tells with --json what there is after a change", async () => {
  await inPlace(async (place) => {
    const json = async (...words: string[]) =>
      JSON.parse(await place.done(...words, "--json", "--dir", "box"));
    const states = (servers: { name: string; state: string }[]) =>
      servers.map(({ name, state }) => `${name} ${state}`);
    assert.deepEqual(states(await json("start", ...SMALL)), ["m1 running", "r1 running"]);
    assert.deepEqual(states([await json("kill", "1")]), ["r1 stopped"]);
    assert.deepEqual(states([await json("start-one", "1")]), ["r1 running"]);
    assert.deepEqual(states([await json("stop-one", "1")]), ["r1 stopped"]);
    assert.deepEqual(states(await json("stop")), ["m1 stopped", "r1 stopped"]);
    assert.deepEqual(await json("clear"), { removed: place.dir, coordinator: "embedded" });
  });
});

/** A port where another program listens as long as `story` runs. */
async function withTakenPort(story: (port: number) => Promise<void>): Promise<void> {
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  try {
    await story((listener.addr as Deno.NetAddr).port);
  } finally {
    listener.close();
  }
}

Deno.test("onebox start is planned anew after one that failed before anything served", async () => {
  await inPlace(async (place) => {
    const { dir } = place;
    await withTakenPort(async (port) => {
      const words = ["--cluster=west", "--replicas=2", "--auth", `--port-base=${port}`];
      const failed = await place.onebox("start", "--detach", ...words, "--dir", dir);
      assert.equal(failed.code, 1);
      assert.match(failed.err, new RegExp(`Cannot start "m1": 127.0.0.1:${port} is in use`));
      const front = [...SMALL, "--redis=192.0.2.1:6379", "--dir", dir];
      const foreign = await place.onebox("start", ...front);
      assert.equal(foreign.code, 1);
      assertNames(foreign.err, '"f1"', "192.0.2.1:6379");
    });
    // Nothing of the two is left: no name, no second server, no front, no password.
    await place.done("start", ...SMALL, "--dir", dir);
    const state = readState(dir)!;
    assert.deepEqual(state.servers.map(({ name }) => name), ["m1", "r1"]);
    assert.deepEqual([state.cluster, state.isUnserved], [undefined, undefined]);
    assert.equal(await place.done("stop", "--dir", dir), "Stopped m1, r1\n");
  });
});

Deno.test("onebox start forgets a front and servers that a failed one was asked for, and no data", async () => {
  await inPlace(async (place) => {
    const { dir } = place;
    await place.done("start", ...SMALL, "--dir", dir);
    await place.done("stop", "--dir", dir);
    const before = readState(dir)!;
    await withTakenPort(async (port) => {
      const front = ["--replicas=2", `--redis=127.0.0.1:${port}`, "--dir", dir];
      const failed = await place.onebox("start", "--detach", ...front);
      assert.equal(failed.code, 1);
      assert.match(failed.err, new RegExp(`127.0.0.1:${port} is in use`));
    });
    assert.deepEqual(readState(dir)!.servers, before.servers);
    await place.done("start", "--detach", "--dir", dir);
    await place.done("stop", "--dir", dir);
  });
});

Deno.test("onebox start serves Redis clients from a table that was made before", async () => {
  await inPlace(async (place) => {
    const { dir } = place;
    await place.done("start", ...SMALL, "--dir", dir);
    await using cluster = openCluster({
      meta: [readState(dir)!.servers[0]!.address],
      cluster: "onebox",
    });
    const envs = { "redis.types": "all" };
    await cluster.admin.createTable("redis", { partitionCount: 1, replicaCount: 1, envs });
    await place.done("stop", "--dir", dir);
    let address = "";
    // It is free again then.
    await withTakenPort(async (port) => void (address = `127.0.0.1:${port}`));
    await place.done("start", "--detach", `--redis=${address}`, "--dir", dir);
    using client = await RawClient.connect(address);
    assert.equal(await client.say("MSETNX a 1 b 2"), ":1", "all keys live together");
    await place.done("stop", "--dir", dir);
  });
});

/** Ctrl-C as soon as the first server has a process. */
async function interruptStart(words: readonly string[], exitCode: number): Promise<void> {
  await inPlace(async (place) => {
    const child = place.command("start", ...words, "--dir", place.dir).spawn();
    const isStarting = () => (readState(place.dir)?.servers[0]?.pid ?? 0) > 0;
    await waitFor("m1 does not start", isStarting);
    child.kill("SIGINT");
    const { code, stdout, stderr } = await child.output();
    const said = new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
    assert.equal(code, exitCode, said);
    assert.match(said, /^Stopped; the data is kept$/m);
    assert.deepEqual(place.servers(), []);
    // It never served, so it may become another one.
    await place.done("start", ...SMALL, "--cluster=other", "--dir", place.dir);
    await place.done("stop", "--dir", place.dir);
  });
}

Deno.test("onebox start that is interrupted while it starts leaves nothing behind", async () => {
  await interruptStart(SMALL.filter((word) => word !== "--detach"), 0);
});

Deno.test("onebox start in the background that is interrupted leaves nothing, and failed", async () => {
  await interruptStart(SMALL, 130);
});

Deno.test("onebox starts again with an excluded server", async () => {
  await inPlace(async (place) => {
    const onebox = (...words) => place.done(...words, "--dir", place.dir);
    const addressOf = (name) =>
      readState(place.dir)!.servers.find((one) => one.name === name)!.address;
    await onebox("start", "--detach", "--shards=1", "--port-base=0");
    {
      await using cluster = openCluster({ meta: [addressOf("m1")], timeoutMs: WAIT_MS });
      await cluster.admin.exclude(addressOf("r2"), true);
      await waitFor("r2 has left its groups", async () => {
        const { partitions } = await cluster.admin.tableConfig("temp");
        return partitions.every(({ secondaries }) => secondaries.length === 1);
      });
    }
    await onebox("stop");
    const { code, err } = await place.onebox("start", "--detach", "--dir", place.dir);
    assert.deepEqual([code, err], [0, ""]);
    await using cluster = openCluster({ meta: [addressOf("m1")], timeoutMs: WAIT_MS });
    await cluster.table("temp").set("h", "s", "v");
  });
});

Deno.test("A onebox is found from another directory, and stops when its command is killed", async () => {
  await inPlace(async (place) => {
    const child = place.command("start", ...SMALL.slice(1), "--dir", place.dir).spawn();
    await waitFor("the start", () => {
      const state = readState(place.dir);
      return state !== undefined && !state.isUnserved;
    });
    const port = readState(place.dir)!.servers[0]!.address.split(":")[1];
    for (const words of [["stop"], ["start", "--detach", `--port-base=${port}`]]) {
      const { code, err } = await place.onebox(...words);
      assert.equal(code, 1);
      assertNames(err, `onebox stop --dir '${place.dir}'`);
    }
    assert.equal(place.servers().length, 2);
    child.kill("SIGKILL");
    await child.output();
    await waitFor("the servers to stop", () => place.servers().length === 0);
  }, "a box");
});
