// `pegasus init HOST...`: writes everything that a cluster with TLS and authentication needs. It contacts no host.
// Page: docs/operate/deploy-systemd.md.

import { existsSync } from "node:fs";
import { isIP } from "node:net";
import { normalize } from "node:path";
import { text, type Values } from "../../../src/config/field.ts";
import { loadSettings } from "../../../src/config/load.ts";
import {
  builtAddonPath,
  PACKAGE_REMEDY,
  PUBLISHED_ADDON,
} from "../../../storage/leveldb/addon/built_addon.ts";
import { pack } from "../package/pack.ts";
import { ROOT } from "../package/steps.ts";
import { shellWord } from "../onebox/secured.ts";
import { readText } from "../../process/saved_text.ts";
import {
  CERTIFICATE_DAYS,
  ClusterDirectory,
  CRL,
  DIR_FLAG,
  type Plan,
  zooKeeperHosts,
} from "./cluster_directory.ts";
import { runCommand, UsageError } from "../../process/command_line.ts";
import { hostFiles, META_PORT, settingsFile, storesFile } from "./host_bundle.ts";
import { COLOCATE_ENV, QUEUE_PATTERNS } from "../../../src/schema/redis_colocation.ts";
import { publishFile, syncPath } from "../../../storage/fs/durable_file.ts";

const COORDINATORS = 3;
const BACKUP_DIRECTORY = "/mnt/pegasus-backup";
/** The units hide these directories from the servers (ProtectHome, PrivateTmp), or make them read-only. */
const HIDDEN_DIRECTORY = /^\/(home|root|run\/user|tmp|var\/tmp|dev|proc|sys)(\/|$)/;
/** Wildcard, multicast and reserved addresses, which name no host. */
const NOT_A_HOST = /^(0|22[4-9]|2[3-5]\d)\.\d+\.\d+\.\d+$/;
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
  coordinator: text({
    default: "",
    pattern: /^(zookeeper|embedded|)$/,
    expected: '"zookeeper" or "embedded"',
    doc:
      "Metadata store: zookeeper for three meta servers, or embedded for one and no Java [zookeeper]",
  }),
  "meta-host": text({
    default: "",
    doc:
      "With the embedded coordinator, which of the first three hosts runs the meta server [the first]",
  }),
  "backup-dir": text({
    default: "",
    pattern: /^(\/[\w.+-]+)*$/,
    expected: "an absolute path without spaces",
    doc: `Shared file system for backups, mounted on every host [${BACKUP_DIRECTORY}]`,
  }),
  redis: text({
    default: "",
    pattern: /^([\w.:-]+(,[\w.:-]+)*)?$/,
    expected: "table names with commas",
    doc: "Serve these tables to Redis clients on port 6379 of every host, with TLS",
  }),
  executable: text({ default: "", doc: "Executable for the hosts; the default is this program" }),
} as const;

const USAGE = `Usage: pegasus init HOST HOST HOST [HOST...] [flags]

Writes a CA, certificates, secrets, settings and systemd units for a cluster with TLS and
authentication. Every host runs a replica server; the first three also run ZooKeeper and a meta server.
With --coordinator embedded there is no ZooKeeper, and only the first host runs a meta server.
Running it again keeps the secrets, adds the named hosts, and refreshes all bundles.`;

/** Runs the command. @returns The exit code. */
export function runInit(args: readonly string[]): Promise<number> {
  return runCommand(USAGE, FLAGS, args, init);
}

async function init(flags: Values<typeof FLAGS>, words: readonly string[]): Promise<void> {
  const dir = new ClusterDirectory(flags.dir);
  const previous = dir.plan;
  const plan = planOf(previous, flags, words.flatMap((word) => word.toLowerCase().split(",")));
  if (previous === undefined) await dir.createSecrets(plan);
  if (!dir.has("pegasus.toml")) dir.write("pegasus.toml", settingsFile(plan));
  if (!dir.has("stores.toml")) dir.write("stores.toml", storesFile(plan.backupDirectory));
  if (flags.redis !== "") {
    if (dir.settingLine("redis-listen") === undefined) {
      dir.setSetting("redis-listen", "0.0.0.0:6379");
    }
    dir.setSetting("redis-tables", flags.redis);
  }
  checkSettings(dir);
  if (plan.hosts.length > (previous?.hosts.length ?? 0)) dir.checkAuthorities(plan);
  dir.savePlan(plan);
  await writeExecutable(dir.path("pegasus"), flags.executable);
  await writeBundles(dir, plan);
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
  const tables = flags.redis.split(",").filter((name) => name !== "");
  for (const table of tables) {
    console.log(
      `For Redis clients, create the table: pegasus shell -e "create ${table} ` +
        `-e redis.types=all,${COLOCATE_ENV}=${QUEUE_PATTERNS}"`,
    );
  }
  if (tables.length > 1) {
    const command = `use ${tables[0]}; set_app_envs redis.shared_with ${tables.slice(1).join(",")}`;
    console.log(
      `To give the users of all tables Pub/Sub and functions: pegasus shell -e "${command}"`,
    );
  }
  if (previous !== undefined && previous.embeddedHost !== plan.embeddedHost) {
    console.error(
      `Warning: the meta server of ${previous.embeddedHost} must never run again, and that of ` +
        `${plan.embeddedHost} starts with an empty store. See "The meta host is lost" in ` +
        "docs/operate/disaster-recovery.md.",
    );
  }
}

function planOf(
  previous: Plan | undefined,
  flags: Values<typeof FLAGS>,
  names: readonly string[],
): Plan {
  const bad = names.find((name) => isIP(name) !== 4 && !HOST_NAME.test(name));
  if (bad !== undefined) {
    throw new UsageError(
      `"${bad}" is not a host name or an IPv4 address; give it without a user or port, and set those in ~/.ssh/config, as in "Host db1" followed by "User ubuntu"`,
    );
  }
  const wildcard = names.find((name) => NOT_A_HOST.test(name));
  if (wildcard !== undefined) {
    throw new UsageError(
      `"${wildcard}" is not the address of a host; give the one at which other hosts reach it`,
    );
  }
  const leaving = previous?.removing?.find((host) => names.includes(host));
  if (leaving !== undefined) {
    throw new UsageError(`Finish "pegasus cluster remove ${leaving}" first`);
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
  if (previous === undefined && HIDDEN_DIRECTORY.test(normalize(backupDirectory))) {
    throw new UsageError(
      `The systemd units do not let the servers use "${backupDirectory}"; choose a --backup-dir such as ${BACKUP_DIRECTORY}`,
    );
  }
  const coordinators = previous?.coordinators ?? hosts.slice(0, COORDINATORS);
  return {
    ...previous,
    cluster,
    hosts,
    coordinators,
    ...metaHostOf(previous, flags, coordinators.filter((host) => hosts.includes(host))),
    backupDirectory,
  };
}

function metaHostOf(
  previous: Plan | undefined,
  flags: Values<typeof FLAGS>,
  coordinators: readonly string[],
): Pick<Plan, "embeddedHost"> {
  const current = previous?.embeddedHost === undefined ? "zookeeper" : "embedded";
  const coordinator = flags.coordinator || current;
  if (previous !== undefined && coordinator !== current) {
    throw new UsageError(
      `"${flags.dir}" holds a cluster with --coordinator ${current}, which init cannot change`,
    );
  }
  const chosen = flags["meta-host"].toLowerCase();
  if (coordinator === "zookeeper") {
    if (chosen !== "") throw new UsageError("--meta-host needs --coordinator embedded");
    return {};
  }
  if (chosen !== "" && !coordinators.includes(chosen)) {
    throw new UsageError(
      `--meta-host must be one of ${
        coordinators.join(", ")
      }, where servers and clients look for the meta server`,
    );
  }
  return { embeddedHost: chosen || (previous?.embeddedHost ?? coordinators[0]!) };
}

/** The hosts get one self-contained file, however this program was installed. */
async function writeExecutable(target: string, given: string): Promise<void> {
  const source = given || (Deno.build.standalone ? Deno.execPath() : "");
  if (source === "") {
    console.error("Packing the executable...");
    return await pack(ROOT, target);
  }
  if (given === "" && !existsSync(builtAddonPath())) {
    console.error(`Warning: this executable has only ${PUBLISHED_ADDON}; ${PACKAGE_REMEDY}.`);
  }
  Deno.copyFileSync(source, `${target}.part`);
  Deno.chmodSync(`${target}.part`, 0o755);
  publishFile(`${target}.part`, target);
}

function checkSettings(dir: ClusterDirectory): void {
  const loaded = loadSettings("replica", [`--config=${dir.path("pegasus.toml")}`], readText);
  if (loaded.kind === "invalid") throw new UsageError(loaded.problems.join("\n"));
}

/** Brings all bundles up to date with the directory's settings, secrets and executable. */
export async function writeBundles(dir: ClusterDirectory, plan: Plan): Promise<void> {
  checkSettings(dir);
  await dir.writeRevocationList();
  for (const host of plan.hosts) await writeBundle(dir, plan, host);
}

async function writeBundle(dir: ClusterDirectory, plan: Plan, host: string): Promise<void> {
  const bundle = `hosts/${host}`;
  // These come and go: the meta server can move, and the alternate secret exists only during a rotation.
  for (const name of ["systemd/pegasus-meta.service", "etc/alternate.secret"]) {
    dir.remove(`${bundle}/${name}`);
  }
  for (const [name, content] of Object.entries(hostFiles(plan, host))) {
    dir.write(`${bundle}/${name}`, content, name.endsWith(".sh") ? 0o700 : 0o600);
  }
  const isCoordinator = zooKeeperHosts(plan).includes(host);
  const shared = ["pegasus.toml", "stores.toml", "ca/ca.pem", "secrets/cluster.secret"];
  shared.push(...["secrets/alternate.secret", CRL].filter((name) => dir.has(name)));
  if (isCoordinator) {
    shared.push("secrets/zookeeper.auth");
    for (const name of ["etc/zookeeper-ca.pem", "zookeeper/truststore.pem"]) {
      dir.write(`${bundle}/${name}`, dir.zooKeeperTrust);
    }
  }
  for (const name of shared) dir.write(`${bundle}/etc/${name.split("/").at(-1)}`, dir.read(name));
  const last = isCoordinator ? "zookeeper/keystore.pem" : "etc/server.pem";
  if (!dir.has(`${bundle}/${last}`)) await dir.issueForHost(plan, host, CERTIFICATE_DAYS);
  if (dir.has(`${bundle}/pegasus`)) Deno.removeSync(dir.path(`${bundle}/pegasus`));
  Deno.linkSync(dir.path("pegasus"), dir.path(`${bundle}/pegasus`));
  syncPath(dir.path(bundle));
}

function nextSteps(dir: string, { cluster, hosts, backupDirectory }: Plan): string {
  return [
    `Wrote the cluster "${cluster}" to ${dir}. Keep this directory private: it holds the CA's key.`,
    "",
    `Backups go to ${backupDirectory}. First mount one shared file system there on all hosts.`,
    "",
    `Install all hosts with "pegasus cluster install --dir ${shellWord(dir)}", or each by hand:`,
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
    "Only administrators can use a table until it is granted to a user:",
    '  pegasus shell -e "create orders; create_user app; grant app read,write orders"',
  ].join("\n");
}
