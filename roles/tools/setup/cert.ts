// `pegasus cert`: issues, lists and renews the certificates of a directory that `pegasus init` has written.

import { X509Certificate } from "node:crypto";
import { bool, int, type Values } from "../../../src/config/field.ts";
import { suggestion } from "../../../src/config/suggest.ts";
import { renderTable } from "../../shell/render.ts";
import {
  authoritiesOf,
  CERTIFICATE_DAYS,
  checkHosts,
  ClusterDirectory,
  DIR_FLAG,
  EXPOSED,
  type Plan,
  ROTATION,
  zooKeeperHosts,
} from "./cluster_directory.ts";
import { USER_NAME } from "../../../src/schema/access.ts";
import { writeBundles } from "./init.ts";
import { runCommand, UsageError } from "../../process/command_line.ts";

/** The flags of `pegasus cert`. */
export const FLAGS = {
  dir: DIR_FLAG,
  days: int({ default: CERTIFICATE_DAYS, min: 1, max: 3650, doc: "Validity of new certificates" }),
  json: bool({ default: false, doc: "Print the list as JSON" }),
} as const;

type Action = (
  dir: ClusterDirectory,
  plan: Plan,
  flags: Values<typeof FLAGS>,
  names: readonly string[],
) => Promise<void>;

/** The subcommands of `pegasus cert`. */
export const ACTIONS: Readonly<Record<string, Action>> = {
  list,
  renew,
  "renew-ca": renewCa,
  revoke,
  user,
};

const USAGE =
  `Usage: pegasus cert list | renew [HOST...] | renew-ca | revoke NAME | user NAME [flags]

  list             Print every certificate with its expiry date
  renew [HOST...]  Issue new keys and certificates into the bundles of these hosts, or of all
  renew-ca         Extend the CAs by ten years; they keep their keys, so all certificates stay valid
  revoke NAME      Revoke a user's or host's certificates; a host gets new ones
  user NAME        Issue or renew the client certificate of a user`;

/** Runs the command. @returns The exit code. */
export function runCert(args: readonly string[]): Promise<number> {
  return runCommand(USAGE, FLAGS, args, async (flags, [name = "", ...names]) => {
    if (!Object.hasOwn(ACTIONS, name)) {
      throw new UsageError(
        name === "" ? USAGE : `Unknown command "${name}"${suggestion(name, Object.keys(ACTIONS))}`,
      );
    }
    const dir = new ClusterDirectory(flags.dir);
    await ACTIONS[name]!(dir, dir.needPlan(), flags, names);
  });
}

async function list(
  dir: ClusterDirectory,
  plan: Plan,
  { json }: Values<typeof FLAGS>,
): Promise<void> {
  const users = dir.has("users") ? [...Deno.readDirSync(dir.path("users"))] : [];
  const rows = [
    ...authoritiesOf(plan).map((name) => `ca/${name}.pem`),
    ...plan.hosts.map((host) => `hosts/${host}/etc/server.pem`),
    ...zooKeeperHosts(plan).map((host) => `hosts/${host}/etc/zookeeper.pem`),
    ...users.map(({ name }) => `users/${name}`).filter((name) => name.endsWith(".pem")).sort(),
  ].map((file) => {
    const { subject, validTo } = new X509Certificate(dir.read(file));
    return {
      file,
      name: subject.replace("CN=", ""),
      expires: new Date(validTo).toISOString().slice(0, 10),
    };
  });
  console.log(
    json ? JSON.stringify(rows) : renderTable(["file", "name", "expires"], rows.map(Object.values)),
  );
}

async function renew(
  dir: ClusterDirectory,
  plan: Plan,
  { days }: Values<typeof FLAGS>,
  names: readonly string[],
): Promise<void> {
  const hosts = checkHosts(plan, names);
  const restart = zooKeeperHosts(plan).length > 0
    ? '; ZooKeeper needs "systemctl restart pegasus-zookeeper"'
    : "";
  for (const host of hosts) await dir.issueForHost(plan, host, days);
  console.log(
    `Renewed the certificates of ${hosts.join(", ")}. Run "pegasus cluster install".\n` +
      `The servers reload their certificates by themselves${restart}.`,
  );
}

async function renewCa(dir: ClusterDirectory, plan: Plan): Promise<void> {
  await dir.renewAuthorities(plan);
  console.log(
    'Renewed the CAs. Run "pegasus cert renew" and "pegasus init", install the bundles, and give ' +
      `clients the new ${dir.path("ca/ca.pem")}.`,
  );
}

async function revoke(
  dir: ClusterDirectory,
  plan: Plan,
  { days }: Values<typeof FLAGS>,
  names: readonly string[],
): Promise<void> {
  const [name = ""] = names;
  const isHost = plan.hosts.includes(name);
  const isUser = USER_NAME.test(name) && dir.hasIssued(`users/${name}`);
  if (names.length !== 1 || !(isHost || isUser)) {
    throw new UsageError(
      'Expected one host or user; "pegasus cert list" prints their certificates',
    );
  }
  dir.checkAuthorities(plan);
  if (isUser) {
    dir.revoke(`users/${name}`);
    for (const suffix of ["pem", "key"]) dir.remove(`users/${name}.${suffix}`);
    console.log(`Revoked the certificates of the user ${name}.`);
  }
  if (isHost) {
    dir.revoke(`hosts/${name}/etc/server`);
    dir.write(EXPOSED, JSON.stringify([...dir.exposedHosts, name]));
    await dir.issueForHost(plan, name, days);
    console.log(`Revoked the certificates of the host ${name}, and issued new ones.`);
  }
  await writeBundles(dir, plan);
  console.log(
    isHost
      ? `The old ones work until you run "pegasus cluster install ${name}" and "pegasus cluster rotate-secret".`
      : 'They work until you run "pegasus cluster install" and, after the first revocation, "pegasus cluster restart".',
  );
  if (isHost && dir.has(ROTATION)) {
    console.error(
      `Warning: ${name} may know the new secret of an unfinished rotation, so "pegasus cluster rotate-secret" ` +
        "will finish that rotation and then perform another one.",
    );
  }
}

async function user(
  dir: ClusterDirectory,
  _plan: Plan,
  { days }: Values<typeof FLAGS>,
  names: readonly string[],
): Promise<void> {
  const [name = ""] = names;
  if (names.length !== 1 || !/^\w[\w.@-]{0,63}$/.test(name)) {
    throw new UsageError(
      "Expected one user name: up to 64 letters, digits, dots, dashes, underscores or @",
    );
  }
  if (name === "pegasus-server") {
    throw new UsageError(`"${name}" is reserved: it identifies servers`);
  }
  await dir.issue(`users/${name}`, { commonName: name, kind: "user", days });
  const stem = dir.path(`users/${name}`);
  console.log(`Wrote ${stem}.pem and ${stem}.key, for --tls-cert and --tls-key.`);
}
