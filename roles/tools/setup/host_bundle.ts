// The files that `pegasus init` writes for one host. install.sh copies etc/ to /etc/pegasus, zookeeper/ to
// /etc/pegasus-zookeeper, and systemd/ to /etc/systemd/system.

import { isIP } from "node:net";
import { normalize } from "node:path";
import { type Plan, zooKeeperHosts } from "./cluster_directory.ts";

/** The port of the meta servers, as in the systemd unit. */
export const META_PORT = 34601;
/** The port of the replica servers. */
export const REPLICA_PORT = 34801;
const ZOOKEEPER_PORT = 2281;
const ZOOKEEPER_DIR = "/etc/pegasus-zookeeper";

function template(name: string): string {
  return Deno.readTextFileSync(new URL(`./templates/${name}`, import.meta.url));
}

/** The settings that all hosts share. */
export function settingsFile({ cluster, coordinators, embeddedHost }: Plan): string {
  const list = (port: number): string => coordinators.map((host) => `${host}:${port}`).join(",");
  const embedded =
    `# Only one of the hosts in "meta" runs a meta server. The others can replace it without a restart of the cluster.
coordinator = "embedded"
`;
  const zooKeeper = `coordinator = "zookeeper://${list(ZOOKEEPER_PORT)}/pegasus/${cluster}"
zookeeper-auth-file = "/etc/pegasus/zookeeper.auth"
zookeeper-tls-ca = "/etc/pegasus/zookeeper-ca.pem"
zookeeper-tls-cert = "/etc/pegasus/zookeeper.pem"
zookeeper-tls-key = "/etc/pegasus/zookeeper.key"
`;
  return `# Settings of all servers. Edit this file, and run "pegasus cluster install" and "pegasus cluster restart".
cluster = "${cluster}"
log-format = "json"
meta = "${list(META_PORT)}"
shard-port = 34802
log-dir = "/var/lib/pegasus-log"
function-level = "lively"
backup-stores = "/etc/pegasus/stores.toml"

auth = "required"
cluster-secret-file = "/etc/pegasus/cluster.secret"
tls-cert = "/etc/pegasus/server.pem"
tls-key = "/etc/pegasus/server.key"
tls-ca = "/etc/pegasus/ca.pem"
audit-file = "/var/log/pegasus/audit.log"

${embeddedHost === undefined ? zooKeeper : embedded}`;
}

/** The backup repositories that all hosts share. */
export function storesFile(directory: string): string {
  return `# Backup repositories. Servers read this file at every use, so a change needs no restart.
# The directory must be the same shared file system on all hosts.
[default]
url = ${JSON.stringify(`file://${directory}`)}

# [s3]
# url = "s3://BUCKET"
# endpoint = "https://s3.example"
# credentials-file = "/etc/pegasus/s3.credentials"
`;
}

function zooKeeperConfig({ coordinators }: Plan): string {
  const stores = ["ssl", "ssl.quorum"].flatMap((prefix) => [
    `${prefix}.keyStore.location=${ZOOKEEPER_DIR}/keystore.pem`,
    `${prefix}.trustStore.location=${ZOOKEEPER_DIR}/truststore.pem`,
  ]);
  const servers = coordinators.map((host, i) => `server.${i + 1}=${host}:2888:3888`);
  return `dataDir=/var/lib/pegasus-zookeeper
autopurge.purgeInterval=1
autopurge.snapRetainCount=3
tickTime=1000
initLimit=10
syncLimit=2
admin.enableServer=false

# There is no plaintext port: clients and peers need a certificate of ZooKeeper's own CA.
secureClientPort=${ZOOKEEPER_PORT}
serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
sslQuorum=true
${stores.join("\n")}
# Verification would need reverse DNS, and this CA signs only the members of the ensemble.
ssl.quorum.hostnameVerification=false
quorumListenOnAllIPs=true

${servers.join("\n")}
`;
}

/** Lets a unit write backups. systemd fails a unit that names a path on a stale mount, so the directory itself is not named. */
function allowBackups(unit: string, directory: string): string {
  const [, top, below] = normalize(directory).split("/");
  // "full" leaves everything except /usr, /boot and /etc to the file permissions.
  if (!below) return unit.replace("ProtectSystem=strict", "ProtectSystem=full");
  if (unit.includes(`\nReadWritePaths=/${top}\n`)) return unit;
  return unit.replace("\nProtectHome=", `\nReadWritePaths=-/${top}\nProtectHome=`);
}

function unit(role: string, host: string, backupDirectory: string): string {
  const text = allowBackups(template(`pegasus-${role}.service`), backupDirectory);
  if (isIP(host) !== 0) return text;
  // On Debian a machine's own name resolves to 127.0.1.1, where no other host could reach it.
  return text.replace(
    /--listen (\S+):(\d+) --http \S+:/,
    "--listen 0.0.0.0:$2 --advertise $1:$2 --http 0.0.0.0:",
  );
}

/** The generated files of a host, by their paths within its bundle. */
export function hostFiles(plan: Plan, host: string): Record<string, string> {
  const { backupDirectory } = plan;
  const common = {
    "install.sh": template("install.sh"),
    "etc/machine": `PEGASUS_HOST=${host}\n`,
    "backup-directory": `${backupDirectory}\n`,
    "systemd/pegasus-replica.service": unit("replica", host, backupDirectory),
  };
  // install.sh removes only a unit that starts with this line.
  const meta = {
    "systemd/pegasus-meta.service": `# Written by "pegasus init".\n${
      unit("meta", host, backupDirectory)
    }`,
  };
  if (host === plan.embeddedHost) return { ...common, ...meta };
  const id = zooKeeperHosts(plan).indexOf(host) + 1;
  return id === 0 ? common : {
    ...common,
    ...meta,
    "systemd/pegasus-zookeeper.service": template("pegasus-zookeeper.service"),
    "etc/restart-zookeeper.sh": template("restart-zookeeper.sh"),
    "zookeeper/zoo.cfg": zooKeeperConfig(plan),
    "zookeeper/myid": `${id}\n`,
  };
}
