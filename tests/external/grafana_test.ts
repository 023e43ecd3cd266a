// The panels of docs/deploy/grafana.json ask for what servers tell, in words that Prometheus understands.

import assert from "node:assert/strict";
import { METRICS } from "../../src/observe/metrics.ts";
import { needs } from "../support/requirements.ts";

interface Dashboard {
  readonly panels: readonly {
    readonly title: string;
    readonly targets?: readonly { readonly expr: string; readonly legendFormat: string }[];
  }[];
}

const FILE = new URL("../../docs/deploy/grafana.json", import.meta.url);
const DASHBOARD: Dashboard = JSON.parse(Deno.readTextFileSync(FILE));
const QUERIES = DASHBOARD.panels.flatMap(({ title, targets }) =>
  (targets ?? []).map((target) => ({ title, ...target }))
);
/** Of Prometheus itself, on every series. */
const COMMON = ["job", "instance", "le"];

Deno.test("panels of Grafana ask for metrics and labels that exist", () => {
  const declared = new Map(
    Object.values(METRICS).flatMap((family) =>
      Object.values(family).map((metric) => [metric.name, metric.labels as readonly string[]])
    ),
  );
  assert.ok(QUERIES.length > 20);
  for (const { title, expr, legendFormat } of QUERIES) {
    const asked = [...expr.matchAll(/\b((?:pegasus|process)_\w+?)(?:_bucket|_count)?\{([^}]*)\}/g)];
    assert.ok(asked.length > 0, `${title}: ${expr}`);
    for (const [, name, selectors] of asked) {
      const labels = declared.get(name!);
      assert.ok(labels !== undefined, `${title}: no metric "${name}"`);
      const used = [
        ...[...selectors!.matchAll(/(\w+)(?:=~|!=|=)"/g)].map((match) => match[1]!),
        ...[...expr.matchAll(/\bby \(([^)]*)\)/g)].flatMap((match) => match[1]!.split(", ")),
        ...[...legendFormat.matchAll(/\{\{(\w+)\}\}/g)].map((match) => match[1]!),
      ];
      for (const label of used) {
        assert.ok(
          COMMON.includes(label) || labels.includes(label),
          `${title}: ${name} by ${label}`,
        );
      }
    }
  }
});

Deno.test(
  "Prometheus reads the queries of all panels, and its own settings",
  needs("prometheus"),
  async () => {
    const rules = QUERIES.map(({ expr }, i) => ({
      record: `panel:${i}`,
      expr: expr.replaceAll("$__rate_interval", "1m"),
    }));
    const dir = Deno.makeTempDirSync({ prefix: "grafana-" });
    try {
      Deno.writeTextFileSync(
        `${dir}/r.json`,
        JSON.stringify({ groups: [{ name: "panels", rules }] }),
      );
      const settings = new URL("prometheus.yml", FILE).pathname;
      for (const args of [["rules", `${dir}/r.json`], ["config", "--syntax-only", settings]]) {
        const { success, stderr } = await new Deno.Command("promtool", { args: ["check", ...args] })
          .output();
        assert.ok(success, new TextDecoder().decode(stderr));
      }
    } finally {
      Deno.removeSync(dir, { recursive: true });
    }
  },
);
