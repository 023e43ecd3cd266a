// Commands on tables of several clusters, against fake clusters.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import { Err } from "../../../../src/base/errors.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import { FakeCluster, type Fate } from "../../client/fake_cluster.ts";
import { runOn } from "./fake_shell.ts";
import { virtualTest } from "../../../support/virtual_time.ts";

const STREAM = {
  ...{ partition: partitionId(1, 0), dup: 1, state: "following", detail: "", confirmed: 5 },
  ...{ committed: 7, lagMs: 140, lagBytes: 2048, keptBytes: 4096, roundTripMs: 98, retries: 0 },
  ...{ skipped: 0, differing: 0, comparedAt: 0, roleDecree: 1, late: 3, outdated: 1 },
  ...{ conflicts: 2, conflictAt: Date.now(), count: 2, isHoldPending: false },
};
const STATUS = {
  ...{ dup: 1, table: "t", cluster: "east", remoteTable: "t", state: "running", failMode: "slow" },
  ...{ role: "master", term: 257, masters: ["west"], problem: "", createdAt: 1, partitions: 2 },
  silentMs: 0,
  thrift: "no",
  unlinked: [],
  streams: [STREAM, { ...STREAM, partition: partitionId(1, 1), lagMs: 20 }],
};

virtualTest("query_dup and dups tell people and programs how far a copy is", async () => {
  const run = async (text: string, status: unknown = STATUS) => {
    const fake = new FakeCluster();
    fake.addTable("t", 2);
    fake.fault = ({ name }) => name === "query_dup" ? { answer: { dups: [status] } } : undefined;
    const [code, out, err] = await runOn(fake, "-e", text);
    assert.equal(code, 0, err);
    return out;
  };
  assert.match(
    await run("query_dup t"),
    /1 +east +t +DS_LOG +master +0\.14 s +4\.0 KiB +8\.0 KiB +98 ms/,
  );
  const [data] = JSON.parse(await run("query_dup t --json"));
  assert.deepEqual([data.status, data.lag_ms, data.log_kept_bytes], ["DS_LOG", 140, 8192]);
  assert.match(await run("query_dup t -d"), /west by decision 2[^]*following +5 +7 +140/);
  assert.match(await run("dups -g 3"), /No table/);
  assert.match(await run("dups -a t -m exact -u"), /DS_LOG/);
  assert.match(await run("query_dup t", { ...STATUS, streams: [STREAM] }), /DS_INIT/);
  const cut = { ...STATUS, problem: "the line is cut", silentMs: 12_000 };
  const told = await run("query_dup t", cut);
  assert.match(told, /east has not responded for 12 s: the line is cut/);
  assert.match(told, /east sent 6 late rows, 2 of them older than what was here/);
  assert.match(told, /4 rows of east conflicted with a newer version here, the last one \d+ s ago/);
});

virtualTest(
  "add_dup that waits says why the copy does not come along, and ends when it does",
  async () => {
    const fake = new FakeCluster();
    fake.addTable("t", 2);
    const refused = { ...STREAM, state: "refused", detail: "no right there" };
    const startedAt = performance.now();
    fake.fault = ({ name }) => {
      const there = { users: [], remotePartitions: 0, remoteReplicas: 0 };
      if (name === "add_dup") return { answer: { dup: 1, isOld: false, ...there } };
      const isThrough = performance.now() - startedAt > 5000;
      const streams = isThrough ? STATUS.streams : [refused, STREAM];
      return name === "query_dup" ? { answer: { dups: [{ ...STATUS, streams }] } } : undefined;
    };
    const [code, out, err] = await runOn(fake, "-e", "add_dup t east --wait");
    assert.deepEqual([code, out], [0, "OK, duplication 1 to east has caught up\n"]);
    assert.equal(err, "Waits: partition 0 (refused): no right there\n");
  },
);

virtualTest("a duplication is named by its number, or by the other cluster", async () => {
  const north = { ...STATUS, dup: 2, cluster: "north" };
  const asked: unknown[] = [];
  const run = async (text: string) => {
    const fake = new FakeCluster();
    fake.addTable("t", 2);
    fake.fault = ({ name, request }) => {
      if (name === "query_dup") return { answer: { dups: [STATUS, north] } };
      if (name !== "control_dup") return undefined;
      const { dup, action } = request as { dup: number; action: string };
      asked.push([dup, action]);
      return { answer: { detail: "" } };
    };
    return (await runOn(fake, "-e", text)).join("\n");
  };
  for (const name of ["2", "north"]) {
    for (const command of ["pause_dup", "start_dup", "remove_dup"]) {
      assert.match(await run(`${command} t ${name}`), /^0\nOK/);
    }
    assert.match(await run(`set_dup_fail_mode t ${name} skip`), /^0\nOK/);
  }
  const actions = ["pause", "start", "remove", "skip"].map((action) => [2, action]);
  assert.deepEqual(asked, [...actions, ...actions]);
  assert.match(
    await run("pause_dup t south"),
    /^2\n.*matches "south": it has 1 to east, 2 to north/s,
  );
});

virtualTest(
  "A cluster that takes writes and gets none from here is named, with what links it and what ends the wait",
  async () => {
    const unlinked = [{ id: 3, name: "north" }];
    const masters = ["west", "east", "north"];
    const asked: unknown[] = [];
    const run = async (text: string) => {
      const fake = new FakeCluster();
      fake.addTable("t", 2);
      fake.fault = ({ name, request }) => {
        if (name === "query_dup") return { answer: { dups: [{ ...STATUS, masters, unlinked }] } };
        if (name !== "control_dup") return undefined;
        const { dup, action } = request as { dup: number; action: string };
        asked.push([dup, action]);
        return { answer: { detail: "" } };
      };
      return (await runOn(fake, "-e", text)).join("\n");
    };
    assert.match(await run("query_dup t"), /add_dup t north --peer, or, .*remove_dup t north/);
    assert.match(await run("remove_dup t north"), /^0\nOK/);
    assert.deepEqual(asked, [[3, "dismiss"]]);
  },
);

virtualTest(
  "remove_dup is refused while an Apache Pegasus cluster may still ship its writes",
  async () => {
    // It says nothing.
    const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    const silence = (async () => {
      for await (const connection of listener) connection.close();
    })();
    const meta = `127.0.0.1:${(listener.addr as Deno.NetAddr).port}`;
    const run = async (status: object, flags = "") => {
      const fake = new FakeCluster();
      fake.addTable("t", 2);
      const clusters = [
        { name: "west", id: 1, metas: [], self: true },
        { name: "east", id: 2, metas: [meta], self: false },
      ];
      const answers: Readonly<Record<string, unknown>> = {
        query_dup: { dups: [{ ...STATUS, dup: 1, ...status }] },
        control_dup: { detail: "" },
        clusters: { clusters },
      };
      fake.fault = ({ name }) => (name in answers ? { answer: answers[name] } : undefined);
      return (await runOn(fake, "-e", `remove_dup t east${flags}`)).join("\n");
    };
    assert.match(await run({}), /^0\nOK/);
    assert.match(
      await run({ thrift: "in" }),
      /^1\n.*east may still ship .*dup_id to west.*--force/s,
    );
    assert.match(await run({ thrift: "in" }, " --force"), /^0\nOK/);
    listener.close();
    await silence;
  },
);

virtualTest(
  "What is not there, or was given in another's place, is told with what to do",
  async () => {
    const users = [{ name: "app", there: "unknown" }, { name: "etl", there: "barred" }];
    const answers: Readonly<Record<string, unknown>> = {
      query_dup: { dups: [] },
      clusters: { clusters: [{ name: "west", id: 1, metas: [], self: true }] },
      add_dup: { dup: 1, isOld: false, users, remotePartitions: 4, remoteReplicas: 3 },
    };
    const run = async (text: string, refusal?: Fate) => {
      const fake = new FakeCluster();
      fake.addTable("t", 2);
      fake.addTable("left", 2).writesGoTo.push("east");
      fake.fault = ({ name }) =>
        refusal ?? (name in answers ? { answer: answers[name] } : undefined);
      return (await runOn(fake, "-e", text)).join("\n");
    };
    assert.match(await run("query_dup t"), /Table "t" exists in this cluster only/);
    assert.match(
      await run("query_dup left"),
      /accepts no writes: switch_dup left west --force makes/,
    );
    assert.match(await run("pause_dup t east"), /^2\n.*no duplication .*"east".*not duplicated/s);
    assert.match(await run("compare_dup t"), /<dup_id> is missing: query_dup shows it/);
    const added = await run("add_dup t east -a u");
    assert.match(added, /^0\n.*east does not know: app\..*create_user NAME/s);
    assert.match(added, /in east: etl\..*grant NAME read,write u/);
    assert.match(
      await run("add_dup t east -p 8 -r 3"),
      /t was in east already, and keeps its 4 part/,
    );
    assert.doesNotMatch(await run("add_dup t east -p 4"), /already/);
    assert.match(
      await run("add_dup t east --json"),
      /"users":\[\{"name":"app","there":"unknown"\}/,
    );
    const detail = "A proxy only routes tables; send this request to a cluster: west at w1:1";
    const refusal = { before: Err.HANDLER_NOT_FOUND, detail };
    assert.match(
      await run("query_dup t", refusal),
      /HANDLER_NOT_FOUND: A proxy only routes .* west at w1:1/,
    );
  },
);

virtualTest(
  "compare_dup --repair does not delete a part of a Redis key that a third cluster changed",
  async () => {
    const differing = [["changed", "", true], ["changed", "member", false], ["deleted", "", false]]
      .map(
        ([hashKey, sortKey, isUnseen]) => ({
          key: encodeKey(utf8(hashKey), utf8(sortKey)),
          there: "extra",
          us: 1,
          isNewer: true,
          isUnseen,
        }),
      );
    for (
      const [types, flag, first] of [["all", "", 2], ["strings", "", 1], [
        "all",
        "--drop_unseen",
        0,
      ]]
    ) {
      const fake = new FakeCluster();
      fake.addTable("t", 1).envs.set("redis.types", types);
      const answers = {
        query_dup: { dups: [{ ...STATUS, partitions: 1 }] },
        compare_dup: { until: utf8(""), rows: 3, differing, count: 1 },
      };
      fake.fault = ({ name }) => name in answers ? { answer: answers[name] } : undefined;
      await runOn(fake, "-e", `compare_dup t 1 --repair ${flag}`);
      assert.deepEqual(
        fake.calls.flatMap(({ request }) => request.renew ?? []),
        differing.slice(first).map(({ key, us }) => ({ key, us })),
      );
    }
  },
);

virtualTest(
  "compare_dup --repair decides for a whole Redis key, and writes a head after its members",
  async () => {
    const row = (hashKey, sortKey, there, isNewer = false) => ({
      key: encodeKey(utf8(hashKey), utf8(sortKey)),
      there,
      us: 1,
      isNewer,
      isUnseen: false,
    });
    const [head, old, added] = [
      row("a", "", "other"),
      row("a", "1", "extra"),
      row("a", "2", "missing"),
    ];
    const large = Array.from({ length: 997 }, (_, i) => row("b", `${1000 + i}`, "missing"));
    const newer = row("b", "z", "other", true);
    const parts = [
      { until: large.at(-1).key, differing: [head, old, added, ...large] },
      { until: utf8(""), differing: [newer] },
    ];
    for (
      const [role, expected] of Object.entries({
        master: [added, head, old, ...large, newer],
        peer: [head, old, added],
      })
    ) {
      const fake = new FakeCluster();
      fake.addTable("t", 1).envs.set("redis.types", "all");
      fake.fault = ({ name, request }) => {
        if (name === "query_dup") return { answer: { dups: [{ ...STATUS, role, partitions: 1 }] } };
        if (name !== "compare_dup") return undefined;
        return { answer: { ...parts[Math.sign(request.after.length)], rows: 1, count: 1 } };
      };
      await runOn(fake, "-e", "compare_dup t 1 --repair");
      assert.deepEqual(
        fake.calls.flatMap(({ request }) => request.renew ?? []),
        expected.map(({ key, us }) => ({ key, us })),
      );
    }
  },
);
