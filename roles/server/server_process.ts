// What all server roles share: settings from flags and file, the log, the lifecycle, and one line on
// stdout that tells the address once the server listens. The line is for programs that start servers:
//   pegasus replica ready at 127.0.0.1:34801            (--log-format text)
//   {"ready":"replica","address":"127.0.0.1:34801"}     (--log-format json)

import { messageOf } from "../../src/base/errors.ts";
import { AssertionError } from "../../src/base/assert.ts";
import type { ServerRole } from "../../src/config/group.ts";
import { roleHelp, shortRoleHelp } from "../../src/config/help.ts";
import { LiveSettings } from "../../src/config/live.ts";
import { loadSettings } from "../../src/config/load.ts";
import type { Settings } from "../../src/config/settings.ts";
import { logBackgroundErrors } from "../../src/observe/background.ts";
import { type Log, openLog, SECURITY } from "../../src/observe/log.ts";
import type { MetricRegistry } from "../../src/observe/metric.ts";
import { type METRICS, openMetrics } from "../../src/observe/metrics.ts";
import type { Logger } from "../../src/observe/logger.ts";
import { AccessBook } from "../../src/rpc/identity/access_book.ts";
import type { SecurityOptions } from "../../src/rpc/identity/security.ts";
import { type AuditSink, openAudit } from "./audit.ts";
import { CertificateWatch } from "./certificate_watch.ts";
import { readDialMap } from "./dial_map.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import { processEnvironment } from "../process/environment.ts";
import { fileProblem } from "../process/file_problem.ts";
import { awaitFreePort } from "./free_port.ts";
import { type HttpOptions, type HttpSide, startHttp } from "./http/main_http.ts";
import { Lifecycle } from "./lifecycle.ts";
import { LogFile } from "./log_file.ts";
import { memoryLimit } from "./memory_limit.ts";
import { watchMemoryPressure } from "../process/memory_pressure.ts";
import { absolutePath } from "../process/paths.ts";
import { runtimeEnvironment } from "../process/runtime_flags.ts";
import { exposure, loadSecurity, looseMode } from "../process/security.ts";
import { watchSuspends } from "../process/suspend_clock.ts";
import { COMMIT } from "../process/commit.ts";
import { VERSION } from "../process/version.ts";
import { readCredential, readText } from "../process/saved_text.ts";

/** What a server role is started with. */
export interface ServerProcess {
  /** As they were at the start. */
  readonly settings: Settings;
  /** As they are, for the few that change. */
  readonly live: LiveSettings;
  readonly log: Log;
  /** The latest lines of the log, oldest first. */
  readonly recentLines: readonly string[];
  readonly security: SecurityOptions;
  /** The certificates in use, while the process runs; absent: there are none. */
  readonly certificates: CertificateWatch | undefined;
  /** The users that this thread lets in; the role tells it what meta says. */
  readonly book: AccessBook;
  /** Where changes and refused callers are kept. */
  readonly audit: AuditSink;
  /** Addresses to dial instead of those of other servers (dial_map.ts). */
  readonly dialMap: ReadonlyMap<string, string>;
  readonly lifecycle: Lifecycle;
  readonly metrics: MetricRegistry<typeof METRICS>;
  /** Absent with `--http none`. */
  readonly http: HttpSide | undefined;
}

/** Assembles and starts a server. @returns The bound "host:port". */
export type Assemble = (process: ServerProcess) => Promise<string>;

/**
 * Runs a server role until a signal ends the process.
 *
 * @returns An exit code if the process should end now: 0 after --help, 2 for wrong flags, 1 if it cannot
 * start. `undefined` while it serves.
 */
export async function runServer(
  role: ServerRole,
  brief: string,
  args: readonly string[],
  assemble: Assemble,
): Promise<number | undefined> {
  const loaded = loadSettings(role, args, readText, processEnvironment());
  if (loaded.kind === "help") {
    console.log((args.includes("all") ? roleHelp : shortRoleHelp)(role, brief));
    return 0;
  }
  if (loaded.kind === "invalid") {
    for (const problem of loaded.problems) console.error(problem);
    return 2;
  }
  const { settings } = loaded;
  const live = new LiveSettings(role, settings);
  if (refusesExposure(live)) return 2;
  const recentLines: string[] = [];
  let log: Log;
  try {
    log = openProcessLog(settings, recentLines);
  } catch (error) {
    // There is no log yet that could say it.
    console.error(messageOf(error));
    return 1;
  }
  const logger = log.logger(role);
  const lifecycle = new Lifecycle(logger, () => serverOf(role, live.settings).stopTimeoutMs);
  live.onChange(({ process: { logLevel } }) => log.setLevel(logLevel));
  const metrics = openMetrics();
  openMemoryBudget(role, settings, logger);
  try {
    await checkSurroundings(role, settings, logger);
    const warnings = log.logger(SECURITY);
    const output = { metrics: metrics.live.process, logger, warnings };
    const certificates = await CertificateWatch.open(settings.security, output);
    const security = loadSecurity(settings, certificates?.book.material);
    const audit = openAudit(settings.security.auditFile, log.logger("audit"));
    warnOfExposure(live, warnings);
    const book = new AccessBook(security.clusterSecret);
    const tls = certificates?.book;
    const http = await openHttp(role, log, {
      live,
      registry: metrics,
      auth: security.auth,
      tls,
      book,
      audit,
    });
    // Stops last, so that the end of the process can be watched.
    if (http !== undefined) lifecycle.onStop("HTTP", () => http.close());
    certificates?.start();
    lifecycle.onStop("certificate watcher", async () => await certificates?.stop());
    const shared = { settings, live, log, recentLines, lifecycle, metrics, certificates };
    const dialMap = readDialMap(settings.process.dialMap, readText);
    const address = await assemble({ ...shared, dialMap, http, security, book, audit });
    announce(role, address, settings, logger);
    return undefined;
  } catch (error) {
    logger.error("Cannot start", isExpected(error) ? { reason: error.message } : { error });
    await lifecycle.stop();
    return 1;
  }
}

async function checkSurroundings(
  role: ServerRole,
  settings: Settings,
  logger: Logger,
): Promise<void> {
  if (Object.keys(runtimeEnvironment(role, processEnvironment())).length > 0) {
    logger.info("Running without the tuned runtime flags, which need Linux and --allow-all");
  }
  if ((role === "replica" || role === "meta") && !watchSuspends()) {
    logger.info(
      "Leases notice a suspend only by the system clock, because CLOCK_BOOTTIME is unavailable",
    );
  }
  for (const address of [serverOf(role, settings).listen, settings.process.http]) {
    if (address !== "none") await awaitFreePort(address, logger);
  }
}

function openMemoryBudget(role: ServerRole, settings: Settings, logger: Logger): void {
  const { bytes: limitBytes, source } = memoryLimit(settings.memory.limit);
  threadMemory.configure({
    limitBytes,
    threads: 1,
    kind: role === "replica" ? "control" : "network",
  });
  watchMemoryPressure();
  logger.info("Memory limit", { mebibytes: Math.floor(limitBytes / 2 ** 20), source });
}

function exposureOf(live: LiveSettings): string {
  return exposure((key) => live.list().find(({ name }) => name === key)?.value);
}

/** Prints the refusal if the server is exposed, and no setting says that this is intended. */
function refusesExposure(live: LiveSettings): boolean {
  const found = exposureOf(live);
  if (found === "" || live.settings.security.trustedNetwork) return false;
  console.error(`${found}, so the server does not start. Either:
  - secure it with --auth=required, --cluster-secret-file, --tls-cert, --tls-key and --tls-ca, and no
    --tls-mode=optional (docs/operate/security/tls.md; "pegasus init" sets all of this up), or
  - if everyone on the network may have full access, set --trusted-network (PEGASUS_TRUSTED_NETWORK=true).`);
  return true;
}

function warnOfExposure(live: LiveSettings, logger: Logger): void {
  const { settings } = live;
  const { security, process: { http: listen, adminTokenFile } } = settings;
  const { clusterSecretFile, alternateSecretFile, tlsKey, kerberosKeytab } = security;
  const exposed = exposureOf(live);
  const found = [exposed && `${exposed} (--trusted-network)`];
  if (settings.process.httpTrustRemote && security.auth !== "required") {
    found.push(`Anyone who can reach HTTP at ${listen} is an administrator (--http-trust-remote)`);
  }
  found.push(
    ...[adminTokenFile, clusterSecretFile, alternateSecretFile, tlsKey, kerberosKeytab].map(
      looseMode,
    ),
  );
  for (const text of found) if (text !== "") logger.warn(text);
}

function serverOf(role: ServerRole, settings: Settings) {
  const { metaServer, replicaServer, proxyServer, redisFront } = settings;
  return { meta: metaServer, replica: replicaServer, proxy: proxyServer, redis: redisFront }[role];
}

/** A proxy is of all the clusters behind it. */
function clusterOf(role: ServerRole, { process, proxyServer }: Settings): string {
  return role === "proxy" ? [...proxyServer.clusters.keys()].join(",") : process.cluster;
}

/** Whether the message is enough, as for a port that is in use. A bug is logged with its stack. */
function isExpected(error: unknown): error is Error {
  const bugs = [AssertionError, TypeError, RangeError, ReferenceError, SyntaxError];
  return error instanceof Error && !bugs.some((kind) => error instanceof kind);
}

async function openHttp(
  role: ServerRole,
  log: Log,
  parts: Pick<HttpOptions, "live" | "registry" | "auth" | "tls" | "book" | "audit">,
): Promise<HttpSide | undefined> {
  const { settings } = parts.live;
  const { http: listen, adminTokenFile } = settings.process;
  if (listen === "none") return undefined;
  const adminToken = readCredential(adminTokenFile, `the admin token file "${adminTokenFile}"`)
    .trim();
  if (adminTokenFile !== "" && adminToken === "") {
    throw new Error(`The admin token file "${adminTokenFile}" is empty`);
  }
  const logger = log.logger(`${role}.http`);
  const identity = { role, cluster: clusterOf(role, settings), version: VERSION };
  const access = { adminToken, trustsRemote: settings.process.httpTrustRemote };
  const http = await startHttp({ ...parts, ...identity, ...access, listen, logger });
  logger.info("HTTP server started", { address: http.address, readOnly: adminToken === "" });
  return http;
}

function announce(role: ServerRole, address: string, settings: Settings, logger: Logger): void {
  const isJson = settings.process.logFormat === "json";
  console.log(
    isJson ? JSON.stringify({ ready: role, address }) : `pegasus ${role} ready at ${address}`,
  );
  // Readiness comes later, and /readyz reports it: it needs meta, or ZooKeeper.
  logger.info("Listening", {
    address,
    cluster: clusterOf(role, settings),
    pid: Deno.pid,
    version: VERSION,
    commit: COMMIT,
  });
}

/** So many of the latest lines are remembered, and twice as many for a while; the rest of a long one is not. */
const RECENT_LINES = 1000;
const LINE_CHARACTERS_MAX = 2000;

/** @throws {Error} If there is a log file and it cannot be opened. */
function openProcessLog(settings: Settings, recentLines: string[]): Log {
  const { logLevel, logFormat } = settings.process;
  const file = openLogFile(settings, (error) => {
    const details = { path: settings.process.logFile, error: String(error) };
    log.logger("log").warn("Cannot rotate the log file; it keeps growing", details);
  });
  const encoder = new TextEncoder();
  const write = (line: string) => {
    recentLines.push(line.trimEnd().slice(0, LINE_CHARACTERS_MAX));
    if (recentLines.length > 2 * RECENT_LINES) recentLines.splice(0, RECENT_LINES);
    if (file !== undefined) return file.write(line);
    try {
      Deno.stderr.writeSync(encoder.encode(line));
    } catch {
      // A closed pipe loses the line, not the server.
    }
  };
  const monotonicMs = () => performance.now();
  const log = openLog({ level: logLevel, format: logFormat, write, monotonicMs });
  logBackgroundErrors(log.logger("background"), monotonicMs);
  return log;
}

/** @throws {Error} If it cannot be opened. */
function openLogFile(
  { process }: Settings,
  onStuck: (error: unknown) => void,
): LogFile | undefined {
  const { logFile, logFileBytesMax: bytesMax, logFilesMax: filesMax } = process;
  if (logFile === "") return undefined;
  const path = absolutePath(logFile);
  try {
    return new LogFile({ path, bytesMax, filesMax, now: () => performance.now(), onStuck });
  } catch (error) {
    throw fileProblem("write", `the --log-file "${path}"`, error);
  }
}
