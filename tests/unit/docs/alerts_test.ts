// Alarms and their explanations belong together, and they ask for metrics that exist.

import assert from "node:assert/strict";
import { MetaMetrics } from "../../../roles/meta/meta_metrics.ts";
import { ReplicaMetrics } from "../../../roles/replica/shard/replica_metrics.ts";
import { systemClock } from "../../../src/base/clock.ts";
import { MetricRegistry } from "../../../src/observe/metric.ts";
import { METRICS } from "../../../src/observe/metrics.ts";

const DOCS = new URL("../../../docs/", import.meta.url);
const RULES = Deno.readTextFileSync(new URL("deploy/alerts.yaml", DOCS));

Deno.test("Every alarm is explained, and every explanation has its alarm", () => {
  const alarms = [...RULES.matchAll(/- alert: (\w+)[^]*?severity: (\w+)/g)];
  const ruled = alarms.map(([, name, severity]) => `${name} (${severity})`);
  const manual = Deno.readTextFileSync(new URL("operate/troubleshooting.md", DOCS));
  const explained = [...manual.matchAll(/^### (Pegasus\w+ \(\w+\))$/gm)].map(([, title]) => title);
  assert.ok(ruled.length > 10);
  assert.deepEqual(ruled, explained);
});

Deno.test("Alarms ask for metrics and labels that exist", () => {
  const declared = new Map(
    Object.values(METRICS).flatMap((family) =>
      Object.values(family).map((metric) => [metric.name, metric.labels as readonly string[]])
    ),
  );
  const asked = [...RULES.matchAll(/(pegasus_\w+?)(?:_bucket|_count)?(?:\{(\w+)[=~]|[[\s>=)])/g)];
  assert.ok(asked.length > 10);
  for (const [text, name, label] of asked) {
    assert.ok(declared.has(name!), `No metric "${name}" (${text})`);
    if (label !== undefined && label !== "le") {
      assert.ok(declared.get(name!)!.includes(label), text);
    }
  }
});

Deno.test("What alarms count is there with 0 from the start, so that the first time raises one", async () => {
  const registry = new MetricRegistry(METRICS);
  new MetaMetrics(registry.live.meta);
  new ReplicaMetrics(registry.live, systemClock);
  const text = await registry.text();
  const counted = [...RULES.matchAll(/increase\((pegasus_\w+)\{event=~?"([^"]+)"\}/g)];
  assert.ok(counted.length > 3);
  for (const [, name, events] of counted) {
    for (const event of events!.split("|")) {
      assert.ok(text.includes(`${name}{event="${event}"} 0`), `${name} lacks "${event}"`);
    }
  }
});
