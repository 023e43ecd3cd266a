// `pegasus init HOST...`: writes everything that a cluster with TLS and authentication needs. It contacts no host.
// Page: docs/operate/deploy-systemd.md.

import { isIP } from "node:net";
import { text, type Values } from "../../../src/config/field.ts";
import { loadSettings } from "../../../src/config/load.ts";
import { pack } from "../package/pack.ts";
import { ROOT } from "../package/steps.ts";
import { shellWord } from "../onebox/secured.ts";
import { readText } from "../../process/saved_text.ts";
import { CERTIFICATE_DAYS, ClusterDirectory, DIR_FLAG, type Plan } from "./cluster_directory.ts";
import { runCommand, UsageError } from "../../process/command_line.ts";
import { hostFiles, META_PORT, settingsFile, storesFile } from "./host_bundle.ts";

const COORDINATORS = 3;
const BACKUP_DIRECTORY = "/mnt/pegasus-backup";
const HOST_NAME = /^(?=.*[a-z])[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$/;

/** The flags of `pegasus init`. */
export const FLAGS = {
  dir: DIR_FLAG,
  cluster: text({
    default: "",
    pattern: /^[\w-]{0,64}$/,
    expected: "1 to 64 letters, digits, dashes or underscores",
    doc: "Name of the cluster [pegasus]",
  }),
  "backup-dir": text({
    default: "",
    pattern: /^(\/[\w.+-]+)*$/,
    expected: "an absolute path without spaces",
    doc: `Shared file system for backups, mounted on every host [${BACKUP_DIRECTORY}]`,
  }),
  executable: text({ default: "", doc: "Executable for the hosts; the default is this program" }),
} as const;

const USAGE = `Usage: pegasus init HOST HOST HOST [HOST...] [flags]

Writes a CA, certificates, secrets, settings and systemd units for a cluster with TLS and
authentication. Every host runs a replica server; the first three also run ZooKeeper and a meta server.
Running it again keeps the secrets, adds the named hosts, and refreshes all bundles.`;

/** Runs the command. @returns The exit code. */
export function runInit(args: readonly string[]): Promise<number> {
  return runCommand(USAGE, FLAGS, args, init);
}

async function init(flags: Values<typeof FLAGS>, words: readonly string[]): Promise<void> {
  const dir = new ClusterDirectory(flags.dir);
  const previous = dir.plan;
  const plan = planOf(previous, flags, words.flatMap((word) => word.toLowerCase().split(",")));
  if (previous === undefined) await dir.createSecrets(plan.cluster);
  if (!dir.has("pegasus.toml")) dir.write("pegasus.toml", settingsFile(plan));
  if (!dir.has("stores.toml")) dir.write("stores.toml", storesFile(plan.backupDirectory));
  const loaded = loadSettings("replica", [`--config=${dir.path("pegasus.toml")}`], readText);
  if (loaded.kind === "invalid") throw new UsageError(loaded.problems.join("\n"));
  dir.savePlan(plan);
  await writeExecutable(dir.path("pegasus"), flags.executable);
  for (const host of plan.hosts) await writeBundle(dir, plan, host);
  const variables = {
    PEGASUS_META: plan.coordinators.map((host) => `${host}:${META_PORT}`).join(","),
    PEGASUS_TLS_CA: dir.path("ca/ca.pem"),
    PEGASUS_CLUSTER_SECRET_FILE: dir.path("secrets/cluster.secret"),
  };
  const lines = Object.entries(variables).map(([name, value]) =>
    `export ${name}=${shellWord(value)}\n`
  );
  dir.write("admin.env", lines.join(""));
  console.log(nextSteps(flags.dir, plan));
}

function planOf(
  previous: Plan | undefined,
  flags: Values<typeof FLAGS>,
  names: readonly string[],
): Plan {
  const bad = names.find((name) => isIP(name) !== 4 && !HOST_NAME.test(name));
  if (bad !== undefined) {
    throw new UsageError(
      `"${bad}" is not a host name or an IPv4 address; give it without a user or port`,
    );
  }
  const hosts = [...new Set([...previous?.hosts ?? [], ...names])];
  if (hosts.length < COORDINATORS) {
    throw new UsageError(
      'A cluster needs at least three different hosts; "pegasus onebox" runs one on this machine',
    );
  }
  const cluster = flags.cluster || (previous?.cluster ?? "pegasus");
  const backupDirectory = flags["backup-dir"] || (previous?.backupDirectory ?? BACKUP_DIRECTORY);
  if (
    previous !== undefined &&
    (cluster !== previous.cluster || backupDirectory !== previous.backupDirectory)
  ) {
    throw new UsageError(
      `"${flags.dir}" holds the cluster "${previous.cluster}" with backups in ${previous.backupDirectory}; choose another --dir for another cluster`,
    );
  }
  return { cluster, hosts, coordinators: hosts.slice(0, COORDINATORS), backupDirectory };
}

/** The hosts get one self-contained file, however this program was installed. */
async function writeExecutable(target: string, given: string): Promise<void> {
  const source = given || (Deno.build.standalone ? Deno.execPath() : "");
  if (source === "") {
    console.error("Packing the executable...");
    return await pack(ROOT, target);
  }
  Deno.copyFileSync(source, `${target}.part`);
  Deno.chmodSync(`${target}.part`, 0o755);
  Deno.renameSync(`${target}.part`, target);
}

async function writeBundle(dir: ClusterDirectory, plan: Plan, host: string): Promise<void> {
  const bundle = `hosts/${host}`;
  for (const [name, content] of Object.entries(hostFiles(plan, host))) {
    dir.write(`${bundle}/${name}`, content, name.endsWith(".sh") ? 0o700 : 0o600);
  }
  const isCoordinator = plan.coordinators.includes(host);
  const shared = ["pegasus.toml", "stores.toml", "ca/ca.pem", "secrets/cluster.secret"];
  if (isCoordinator) {
    shared.push("ca/zookeeper-ca.pem", "secrets/zookeeper.auth");
    dir.write(`${bundle}/zookeeper/truststore.pem`, dir.read("ca/zookeeper-ca.pem"));
  }
  for (const name of shared) dir.write(`${bundle}/etc/${name.split("/").at(-1)}`, dir.read(name));
  const last = isCoordinator ? "zookeeper/keystore.pem" : "etc/server.pem";
  if (!dir.has(`${bundle}/${last}`)) await dir.issueForHost(plan, host, CERTIFICATE_DAYS);
  if (dir.has(`${bundle}/pegasus`)) Deno.removeSync(dir.path(`${bundle}/pegasus`));
  Deno.linkSync(dir.path("pegasus"), dir.path(`${bundle}/pegasus`));
}

function nextSteps(dir: string, { cluster, hosts, backupDirectory }: Plan): string {
  return [
    `Wrote the cluster "${cluster}" to ${dir}. Keep this directory private: it holds the CA's key.`,
    "",
    "Install each host:",
    ...hosts.map((host) =>
      `  scp -r ${
        shellWord(`${dir}/hosts/${host}`)
      } ${host}: && ssh -t ${host} sudo sh ${host}/install.sh`
    ),
    "",
    "Then connect, and create the first administrator:",
    `  . ${shellWord(`${dir}/admin.env`)}`,
    '  pegasus shell -e "create_user root --admin"',
    "",
    `Backups go to ${backupDirectory}, which must be one shared file system on all hosts.`,
  ].join("\n");
}
