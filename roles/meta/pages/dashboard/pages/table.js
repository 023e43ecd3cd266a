// One table: what it is like, where its partitions are, what its variables say, and everything that can be done to it.

import { run } from "./api.js";
import { bytes, element, link, quiet, section, shown, tableOf, wordsCell } from "./dom.js";
import { actionButton, formButton } from "./forms.js";

export const title = "Table";

export async function show(holder, [name = ""]) {
  const again = () => void show(holder, [name]);
  const [about, envs] = await Promise.all([
    run("app", { name, detailed: true }),
    run("get_app_envs", { table: name }),
  ]);
  const { partitions, nodes, ...facts } = about.result;
  const gone = () => location.hash = "";
  const tools = element("div", { className: "tools" }, [
    link("Browse rows", `#data/${encodeURIComponent(name)}`),
    formButton("Split…", "partition_split", { preset: { table: name, action: "start" } }),
    formButton("Back up…", "backup_app", { preset: { table: [name] } }),
    formButton("Copy rows…", "copy_data", {
      preset: { table: name, target: "", target_cluster: "" },
    }),
    formButton("Replica count…", "set_replica_count", {
      preset: { name, replica_count: facts.max_replica_count },
      done: again,
    }),
    formButton("Rename…", "rename", { preset: { old_name: name }, done: gone }),
    formButton("Grant…", "grant", { preset: { table: name, rights: "read" } }),
    formButton("Revoke…", "revoke", { preset: { table: name, rights: "read" } }),
    formButton("Compact…", "manual_compact", { preset: { table: name } }),
    link("Slow requests", `#slow?${new URLSearchParams({ table: name })}`),
    actionButton("Drop…", "drop", { name }, { done: gone }, "danger"),
  ]);
  const variables = Object.entries(envs.result ?? {}).map(([key, value]) => ({
    cells: [
      key,
      wordsCell(String(value)),
      actionButton("Remove…", "del_app_envs", { table: name, keys: [key] }, {
        question: `Remove the variable ${key} of table ${name}?`,
        done: again,
      }),
    ],
  }));
  const leads = (server) => server === "-" ? server : link(server, `#server/${server}`);
  const space = element("div", {}, [quiet("Loading…")]);
  // It asks every server, so a slow one must not hold up the page.
  run("disk_usage", { table: name }, { isLook: true }).then(
    ({ result }) => space.replaceChildren(usageOf(result)),
    (error) => space.replaceChildren(quiet(error.message)),
  );
  holder.replaceChildren(
    element("h2", { text: `Table ${name}`, className: "title" }),
    tools,
    section("Summary", [shown({
      ID: facts.app_id,
      partitions: facts.partition_count,
      "replicas per partition": facts.max_replica_count,
      "healthy partitions": facts.fully_healthy_partition_count,
      "unhealthy partitions": facts.unhealthy_partition_count,
      "unwritable partitions": facts.write_unhealthy_partition_count,
      "unreadable partitions": facts.read_unhealthy_partition_count,
    })]),
    section("Disk space", [space]),
    section("Variables", [
      tableOf(["variable", "value", ""], variables, "No variables are set."),
      formButton("Set a variable…", "set_app_envs", { preset: { table: name }, done: again }),
    ]),
    section("Partitions", [
      tableOf(
        ["partition", "replicas", "primary", "secondaries"],
        partitions.map((one) => ({
          cells: [
            one.gpid,
            one.replica_count,
            leads(one.primary),
            one.secondaries.replaceAll(",", ", "),
          ],
        })),
      ),
    ]),
    section("Servers", [shown(nodes)]),
  );
}

function usageOf([usage]) {
  return shown(
    usage && {
      "replicas counted": usage.replicas,
      live: bytes(usage.live),
      reclaimable: bytes(usage.reclaimable),
      log: bytes(usage.log),
      "reclamation lag": `${usage.lag_seconds} s`,
    },
  );
}
