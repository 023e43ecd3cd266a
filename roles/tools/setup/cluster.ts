// `pegasus cluster`: procedures that span the hosts of a cluster that `pegasus init` has set up. Each records its progress in the
// cluster's directory, so the same command continues after an interruption. Page: docs/operate/deploy-systemd.md.

import { randomBytes } from "node:crypto";
import { messageOf } from "../../../src/base/errors.ts";
import { counted } from "../../../src/base/format.ts";
import {
  type Admin,
  type Cluster,
  Err,
  openCluster,
  type StoreError,
} from "../../../src/client/mod.ts";
import { bool, duration, text, type Values } from "../../../src/config/field.ts";
import { suggestion } from "../../../src/config/suggest.ts";
import { CLUSTER_USER } from "../../../src/schema/access.ts";
import { NO_SECURITY_FLAGS, readClientSecurity } from "../../process/client_security.ts";
import { refuseWords, runCommand, UsageError } from "../../process/command_line.ts";
import { readSecret } from "../../process/security.ts";
import type { KeyPair } from "../../process/x509.ts";
import { shellWord } from "../onebox/secured.ts";
import {
  checkHosts,
  ClusterDirectory,
  DIR_FLAG,
  EXPOSED,
  metaHosts,
  ROTATION,
  zooKeeperHosts,
} from "./cluster_directory.ts";
import { META_PORT, REPLICA_PORT } from "./host_bundle.ts";
import { writeBundles } from "./init.ts";
import { installBundle, run, sudo } from "./remote_host.ts";
import { healthProblem, liveServers, rollingRestart, waitUntil } from "./rolling_restart.ts";
import { upgradeProblems } from "./upgrade_check.ts";

/** The flags of `pegasus cluster`. */
export const FLAGS = {
  dir: DIR_FLAG,
  wait: duration({
    default: "10m",
    min: "1ms",
    max: "7d",
    doc: "Timeout for the cluster to become healthy after each step",
  }),
  command: text({
    default: "",
    doc:
      "With restart: run this instead of ssh, with @ or {name} for each name and @@ for @NAME; the " +
      "shell's PEGASUS_* variables provide the credentials",
  }),
  meta: text({ default: "", doc: "With --command: the meta servers; defaults to PEGASUS_META" }),
  pause: bool({
    default: false,
    doc: "Stop a rotation while both secrets are valid, to update other programs",
  }),
  yes: bool({
    default: false,
    doc: "Restart although the checks for an upgrade report a problem",
  }),
  "dry-run": bool({ default: false, doc: "Print the steps, and change nothing" }),
} as const;

type Flags = Values<typeof FLAGS>;
type Action = (dir: ClusterDirectory, flags: Flags, names: readonly string[]) => Promise<void>;

/** The subcommands of `pegasus cluster`. */
export const ACTIONS: Readonly<Record<string, Action>> = {
  install,
  restart,
  "rotate-secret": rotateSecret,
  remove,
};

const USAGE =
  `Usage: pegasus cluster install [HOST...] | restart [HOST...] | rotate-secret | remove HOST [flags]

  install [HOST...]  Copy and install the bundles of these hosts, or of all; restarts nothing
  restart [HOST...]  Restart the servers one host at a time, while the cluster is healthy
  rotate-secret      Replace the cluster secret, with three rolling restarts
  remove HOST        Move a host's replicas away, revoke its certificates and rotate the secret

The hosts are reached with ssh, scp and sudo.`;

const SECRET = "secrets/cluster.secret";
const ALTERNATE = "secrets/alternate.secret";
const HOSTS_MIN = 3;
/** What each step of a rotation achieves, the secret that servers present, and the one that they also accept. */
const ROTATION_STEPS = [
  ["accept the new secret", "old", "next"],
  ["present the new secret", "next", "old"],
  ["refuse the old secret", "next", undefined],
] as const;

/** A rotation in progress. */
interface Rotation {
  readonly old: string;
  readonly next: string;
  /** ZooKeeper checks no revocation list, so its CA is replaced too after one of its hosts was revoked. */
  readonly zooKeeper?: { readonly old: KeyPair; readonly next: KeyPair } | undefined;
  /** The number of steps that all hosts have completed. */
  readonly done: number;
}

/** Runs the command. @returns The exit code. */
export function runCluster(args: readonly string[]): Promise<number> {
  return runCommand(USAGE, FLAGS, args, async (flags, [name = "", ...names]) => {
    if (!Object.hasOwn(ACTIONS, name)) {
      throw new UsageError(
        name === "" ? USAGE : `Unknown command "${name}"${suggestion(name, Object.keys(ACTIONS))}`,
      );
    }
    if (flags.command !== "" && name !== "restart") {
      throw new UsageError("--command applies only to restart");
    }
    if (flags.meta !== "" && flags.command === "") throw new UsageError("--meta needs --command");
    await ACTIONS[name]!(new ClusterDirectory(flags.dir), flags, names);
  });
}

function connect(dir: ClusterDirectory): Cluster {
  return openCluster({
    meta: metaHosts(dir.needPlan()).map((host) => `${host}:${META_PORT}`),
    tls: { ca: dir.read("ca/ca.pem") },
    auth: { user: CLUSTER_USER, password: readSecret(dir.path(SECRET), "cluster-secret-file") },
  });
}

async function install(
  dir: ClusterDirectory,
  flags: Flags,
  names: readonly string[],
): Promise<void> {
  const plan = dir.needPlan();
  const hosts = checkHosts(plan, names);
  if (flags["dry-run"]) {
    return printSteps([`Update and install the bundles of ${hosts.join(", ")}`]);
  }
  await writeBundles(dir, plan);
  const failures = new Map<string, string>();
  for (const host of hosts) {
    await installBundle(host, dir.path(`hosts/${host}`)).catch((error) =>
      failures.set(host, messageOf(error))
    );
  }
  if (failures.size === 0) return;
  const next = flags.dir === DIR_FLAG.default ? "" : ` --dir ${shellWord(flags.dir)}`;
  throw new Error(
    [
      ...failures.values(),
      `Installed ${hosts.length - failures.size} of ${counted(hosts.length, "host")}. ` +
      (dir.has(ROTATION)
        ? `When ${
          [...failures.keys()].join(", ")
        } can be installed, repeat the command that started the rotation`
        : `For the rest, run: pegasus cluster install ${[...failures.keys()].join(" ")}${next}`),
    ].join("\n"),
  );
}

function printSteps(steps: readonly string[]): void {
  for (const [index, step] of steps.entries()) console.log(`${index + 1}. ${step}`);
  console.log("This was a dry run; nothing was changed.");
}

async function restart(
  dir: ClusterDirectory,
  flags: Flags,
  names: readonly string[],
): Promise<void> {
  if (flags.command !== "") return await restartWith(flags, names);
  const plan = dir.needPlan();
  const hosts = checkHosts(plan, names);
  const metas = metaHosts(plan);
  if (flags["dry-run"]) {
    return printSteps([
      ...hosts.filter((host) => metas.includes(host)).map((host) =>
        `Restart pegasus-meta on ${host}`
      ),
      ...hosts.map((host) => `Restart pegasus-replica on ${host}`),
    ]);
  }
  const servers = [
    ...metas.map((host) => `${host}:${META_PORT}`),
    ...plan.hosts.map((host) => `${host}:${REPLICA_PORT}`),
  ];
  await using cluster = connect(dir);
  const check = (): Promise<string> => healthProblem(cluster.admin, servers);
  if (!flags.yes) await checkUpgrade(cluster.admin, servers, flags.wait);
  // Meta servers first, and separately, because a replica server needs a leader to hand over its primaries.
  const restartUnit = (unit: string, on: readonly string[]): Promise<void> => {
    const byLabel = new Map(on.map((host) => [`${unit} on ${host}`, host]));
    const act = (label: string): Promise<void> =>
      sudo(byLabel.get(label)!, `systemctl try-restart ${unit}`);
    return rollingRestart([...byLabel.keys()], act, check, flags.wait);
  };
  await restartUnit("pegasus-meta", hosts.filter((host) => metas.includes(host)));
  await restartUnit("pegasus-replica", hosts);
  console.log(`Restarted ${counted(hosts.length, "host")}`);
}

/** A rolling restart of any cluster, with the operator's own command. */
async function restartWith(
  { command, wait, yes, meta: given, "dry-run": isDryRun }: Flags,
  names: readonly string[],
): Promise<void> {
  if (names.length === 0) throw new UsageError("--command needs the names that replace its @");
  if (isDryRun) return printSteps(names.map((name) => `Run: ${commandFor(command, name)}`));
  const meta = (given || Deno.env.get("PEGASUS_META") || `127.0.0.1:${META_PORT}`).split(",").map((
    one,
  ) => one.trim());
  await using cluster = openCluster({ meta, ...await readClientSecurity(NO_SECURITY_FLAGS) });
  const servers = await liveServers(cluster.admin);
  if (!yes) await checkUpgrade(cluster.admin, servers, wait);
  const act = (name: string): Promise<string> => run("sh", ["-c", commandFor(command, name)]);
  await rollingRestart(names, act, () => healthProblem(cluster.admin, servers), wait);
  console.log(`Restarted ${counted(names.length, "server")}`);
}

/** @throws {Error} If applications would lose their access, or servers would not start. */
async function checkUpgrade(admin: Admin, servers: readonly string[], wait: number): Promise<void> {
  await waitUntil(() => healthProblem(admin, servers), wait);
  const problems = await upgradeProblems(admin, servers);
  if (problems.length > 0) throw new Error([...problems, "No server was restarted."].join("\n\n"));
}

/** Puts a name into a command. "${name}" is left to the shell. */
function commandFor(command: string, name: string): string {
  const placeholder = /(?<!\$)\{name\}/g;
  if (command.match(placeholder) !== null) return command.replace(placeholder, () => name);
  return command.replace(/@@?/g, (found) => found === "@" ? name : `@${name}`);
}

/** What remains of the rotation in progress, or all steps of a new one. */
function rotationSteps(dir: ClusterDirectory, hosts: readonly string[], pause: boolean): string[] {
  const { done = 0, zooKeeper }: Partial<Rotation> = dir.has(ROTATION)
    ? JSON.parse(dir.read(ROTATION))
    : {};
  const replacesCa = zooKeeper !== undefined || (!dir.has(ROTATION) && isZooKeeperCaExposed(dir));
  const restarted = replacesCa ? "ZooKeeper, whose CA is replaced, and the servers" : "the servers";
  return ROTATION_STEPS.slice(done, pause ? 2 : undefined).map(([title]) =>
    `Install ${hosts.join(", ")} and restart ${restarted} one at a time, to ${title}`
  );
}

function isZooKeeperCaExposed(dir: ClusterDirectory): boolean {
  return zooKeeperHosts(dir.needPlan()).some((host) => dir.exposedHosts.includes(host));
}

async function startRotation(dir: ClusterDirectory): Promise<void> {
  if (dir.has(ALTERNATE)) {
    throw new UsageError(
      `"${dir.path(ALTERNATE)}" exists: finish the secret rotation that is in progress first`,
    );
  }
  const plan = dir.needPlan();
  const rotation: Rotation = {
    old: dir.read(SECRET),
    next: `${randomBytes(32).toString("hex")}\n`,
    zooKeeper: isZooKeeperCaExposed(dir) ? await dir.planZooKeeperCa(plan) : undefined,
    done: 0,
  };
  dir.write(ROTATION, JSON.stringify(rotation));
  dir.remove(EXPOSED);
}

async function restartZooKeeper(dir: ClusterDirectory, { wait }: Flags): Promise<void> {
  for (const host of zooKeeperHosts(dir.needPlan())) {
    console.log(`Restarting pegasus-zookeeper on ${host}`);
    await sudo(host, `sh /etc/pegasus/restart-zookeeper.sh ${Math.ceil(wait / 1000)}`);
  }
}

async function rotateSecret(
  dir: ClusterDirectory,
  flags: Flags,
  names: readonly string[],
): Promise<void> {
  refuseWords(names);
  const plan = dir.needPlan();
  if (flags["dry-run"]) return printSteps(rotationSteps(dir, plan.hosts, flags.pause));
  if (!dir.has(ROTATION)) await startRotation(dir);
  const rotation: Rotation = JSON.parse(dir.read(ROTATION));
  const { zooKeeper, done } = rotation;
  for (const [index, [title, presented, alternate]] of ROTATION_STEPS.entries()) {
    if (index < done) continue;
    // Having paused once, a rotation that another one follows must be able to end with the same flag.
    if (flags.pause && index === 2 && !(done === 2 && dir.has(EXPOSED))) {
      return console.log(
        `Both secrets are valid. Give ${
          dir.path(SECRET)
        } to your other programs, and run the command again${
          dir.has(EXPOSED) ? "" : " without --pause"
        }.`,
      );
    }
    console.log(`Step ${index + 1} of 3: ${title}`);
    dir.write(SECRET, rotation[presented]);
    if (alternate === undefined) dir.remove(ALTERNATE);
    else dir.write(ALTERNATE, rotation[alternate]);
    dir.setSetting("alternate-secret-file", alternate && "/etc/pegasus/alternate.secret");
    if (zooKeeper) {
      await dir.useZooKeeperCa(plan, zooKeeper[presented], alternate && zooKeeper[alternate]);
    }
    await install(dir, flags, []);
    if (zooKeeper) await restartZooKeeper(dir, flags);
    await restart(dir, flags, []);
    dir.write(ROTATION, JSON.stringify({ ...rotation, done: index + 1 }));
  }
  dir.remove(ROTATION);
  if (dir.has(EXPOSED)) {
    console.log(`Rotating again, because ${dir.exposedHosts.join(", ")} may know this secret`);
    return await rotateSecret(dir, flags, []);
  }
  console.log(`The cluster accepts only the new secret in ${dir.path(SECRET)}.`);
}

async function remove(
  dir: ClusterDirectory,
  flags: Flags,
  names: readonly string[],
): Promise<void> {
  const { removing = [], ...plan } = dir.needPlan();
  const [host = ""] = names;
  if (names.length !== 1) throw new UsageError("Expected one host");
  const hosts = plan.hosts.filter((one) => one !== host);
  // A rotation needs every remaining host, so an earlier removal may be waiting for this one.
  const leaving = [...new Set([...removing, host])];
  if (!removing.includes(host)) {
    checkHosts(plan, names);
    if (metaHosts(plan).includes(host)) {
      throw new UsageError(
        `${host} runs a meta server, so it can only be replaced: see "Removing a host" in docs/operate/deploy-systemd.md`,
      );
    }
    if (hosts.length < HOSTS_MIN) {
      throw new UsageError('A cluster needs three hosts; add one with "pegasus init HOST" first');
    }
  }
  if (flags["dry-run"]) {
    const drain = `Move all replicas off ${host}, stop its server and revoke its certificates`;
    return printSteps([
      ...removing.includes(host) ? [] : [drain],
      ...rotationSteps(dir, hosts, flags.pause),
      ...flags.pause ? [] : [`Remove ${leaving.join(", ")} from the cluster and from ${flags.dir}`],
    ]);
  }
  if (!removing.includes(host)) {
    await using cluster = connect(dir);
    await evacuate(cluster.admin, `${host}:${REPLICA_PORT}`, hosts.length, flags.wait);
    await sudo(host, "systemctl disable --now pegasus-replica").catch(() => {
      console.error(`Warning: the server on ${host} was not stopped. It will be locked out.`);
    });
    // Until the removal is complete, the bundle records which secrets the host may know.
    await writeBundles(dir, plan);
    dir.revoke(`hosts/${host}/etc/server`);
    dir.savePlan({ ...plan, hosts, removing: leaving });
  }
  // The host may know the new secret of a rotation that started before its removal.
  const known = leaving
    .flatMap((one) => ["cluster", "alternate"].map((name) => `hosts/${one}/etc/${name}.secret`))
    .filter((file) => dir.has(file)).map((file) => dir.read(file));
  while (dir.has(ROTATION) || known.includes(dir.read(SECRET))) {
    await rotateSecret(dir, flags, []);
    if (flags.pause) return;
  }
  await using cluster = connect(dir);
  for (const one of leaving) {
    const forget = (): Promise<string> =>
      cluster.admin.forgetNode(`${one}:${REPLICA_PORT}`).catch(ignoreUnknown).then(() => "");
    await waitUntil(forget, flags.wait);
    dir.remove(`hosts/${one}`);
    console.log(`Removed ${one}. Its disks still hold rows, so erase them.`);
  }
  dir.savePlan({ ...plan, hosts });
}

/** Waits until the other servers have all replicas of a server, which may be down. */
async function evacuate(
  admin: Admin,
  node: string,
  remaining: number,
  timeoutMs: number,
): Promise<void> {
  const { tables } = await admin.listTables("available");
  const wide = tables.find(({ maxReplicaCount }) => maxReplicaCount > remaining);
  if (wide !== undefined) {
    throw new Error(
      `Table "${wide.name}" has ${wide.maxReplicaCount} replicas, but only ${remaining} hosts would remain`,
    );
  }
  console.log(`Draining ${node}`);
  await admin.drain(node, true).catch(ignoreUnknown);
  await waitUntil(async () => {
    const { replicas = 0 } = (await admin.listNodes()).find((one) => one.node === node) ?? {};
    return replicas > 0
      ? `${node} has ${counted(replicas, "replica")}`
      : await healthProblem(admin, []);
  }, timeoutMs);
}

/** A meta leader does not know a server that was gone before its election. */
function ignoreUnknown(error: StoreError): void {
  if (error.code !== Err.OBJECT_NOT_FOUND) throw error;
}
