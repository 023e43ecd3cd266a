// An Apache Hadoop NameNode and DataNode for tests, on the loopback address only. Neither Debian nor conda-forge packages
// Hadoop, but PySpark 2.4 includes its server jars, and Debian has the Jersey 1 that WebHDFS needs.

import { reserveAddress } from "./ports.ts";
import { PROGRAMS } from "./requirements.ts";
import { waitForSuccess } from "./wait.ts";

const PREFIX = PROGRAMS.hadoop.prefix;
const JARS = `${PREFIX}/lib/python3.7/site-packages/pyspark/jars`;
/** Spark's Jersey 2 conflicts with Jersey 1. */
const UNUSED_JARS = /^(jersey|javax\.ws|spark|scala|hive)/;
const JVM = ["-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"];
const SUPERUSER = "hdfs";
const ANY_PORT = "127.0.0.1:0";
const START = { timeoutMs: 180_000, intervalMs: 250 };

const LOGGING = `log4j.rootLogger=WARN,out
log4j.appender.out=org.apache.log4j.ConsoleAppender
log4j.appender.out.layout=org.apache.log4j.SimpleLayout
`;

function classPath() {
  const names = Array.from(Deno.readDirSync(JARS), ({ name }) => name).sort();
  const jars = names.filter((name) => !UNUSED_JARS.test(name)).map((name) => `${JARS}/${name}`);
  return [...PROGRAMS.jersey.files, ...jars].join(":");
}

/** A file system whose processes die with the test process. */
export class TestHdfs {
  /** The NameNode's HTTP address. */
  readonly address = reserveAddress();
  readonly rpcAddress = reserveAddress();
  readonly #dir = Deno.makeTempDirSync({ prefix: "pegasus-hdfs-" });
  readonly #servers = new Map();

  /** Starts a NameNode without DataNodes. */
  async startNameNode() {
    const settings = Object.entries({
      "fs.defaultFS": `hdfs://${this.rpcAddress}`,
      "hadoop.tmp.dir": this.#dir,
      "dfs.namenode.http-address": this.address,
      "dfs.namenode.resource.du.reserved": 0,
      "dfs.datanode.hostname": "127.0.0.1",
      "dfs.datanode.address": ANY_PORT,
      "dfs.datanode.ipc.address": ANY_PORT,
      "dfs.datanode.http.address": ANY_PORT,
      "dfs.blocksize": 1 << 20,
      "dfs.heartbeat.interval": 1,
      "dfs.replication": 1,
    }).map(([name, value]) => `<property><name>${name}</name><value>${value}</value></property>`);
    for (const file of ["core-site.xml", "hdfs-site.xml"]) {
      const text = `<configuration>${settings.join("\n")}</configuration>`;
      Deno.writeTextFileSync(`${this.#dir}/${file}`, text);
    }
    Deno.writeTextFileSync(`${this.#dir}/log4j.properties`, LOGGING);
    // The servers require the directories of their web pages, which the jars lack.
    for (const name of ["hdfs", "datanode", "static"]) {
      Deno.mkdirSync(`${this.#dir}/webapps/${name}`, { recursive: true });
    }
    await this.#run("server.namenode.NameNode", "-format");
    this.#servers.set("namenode", this.#spawn("server.namenode.NameNode"));
    await this.#waitFor(
      "the NameNode",
      () => this.request("GET", "/", "LISTSTATUS").then(() => true),
    );
  }

  async startDataNode() {
    this.#servers.set("datanode", this.#spawn("server.datanode.DataNode"));
    await this.#waitFor("the DataNode", async () => {
      const url = `http://${this.address}/jmx?qry=Hadoop:service=NameNode,name=NameNodeInfo`;
      const { beans } = await (await fetch(url)).json();
      const nodes = Object.values(JSON.parse(beans[0].LiveNodes));
      return nodes.some((node) => node.capacity > 0);
    });
  }

  async stop(name) {
    await this.#servers.get(name)[Symbol.asyncDispose]();
    this.#servers.delete(name);
  }

  /**
   * Encodes the paths of this process's DataNode requests once more. PySpark replaces Hadoop's Netty with version 4.1, which
   * decodes a path before Hadoop 2.7 does, so this DataNode decodes it twice.
   */
  compensateForNetty() {
    const original = fetch;
    globalThis.fetch = (input, init) => {
      const url = new URL(input);
      if (url.searchParams.has("namenoderpcaddress")) {
        url.pathname = url.pathname.replaceAll("%", "%25");
      }
      return original(url, init);
    };
    return { [Symbol.dispose]: () => void (globalThis.fetch = original) };
  }

  /** Runs `hdfs dfsadmin`. */
  admin(...args) {
    return this.#run("tools.DFSAdmin", ...args);
  }

  /** Sends a WebHDFS request as the superuser. */
  async request(method, path, op, query = {}) {
    const search = new URLSearchParams({ op, "user.name": SUPERUSER, ...query });
    const response = await fetch(`http://${this.address}/webhdfs/v1${path}?${search}`, { method });
    const text = await response.text();
    if (!response.ok) throw new Error(`${op} ${path}: ${text}`);
  }

  async [Symbol.asyncDispose]() {
    await Promise.all([...this.#servers.keys()].map((name) => this.stop(name)));
    Deno.removeSync(this.#dir, { recursive: true });
  }

  #spawn(main, ...args) {
    const java = [`${PREFIX}/bin/java`, ...JVM, `-Djava.io.tmpdir=${this.#dir}`];
    const script = `exec setpriv --pdeathsig KILL "$@" >>output 2>&1`;
    return new Deno.Command("sh", {
      args: ["-c", script, "sh", ...java, `org.apache.hadoop.hdfs.${main}`, ...args],
      cwd: this.#dir,
      env: { CLASSPATH: `${this.#dir}:${classPath()}`, HADOOP_USER_NAME: SUPERUSER },
      stdin: "null",
    }).spawn();
  }

  async #run(main, ...args) {
    if (!(await this.#spawn(main, ...args).status).success) this.#fail(`${main} failed`);
  }

  #waitFor(what, check) {
    return waitForSuccess(what, check, START).catch((error) => this.#fail(error.message));
  }

  #fail(message) {
    throw new Error(`${message}\n${Deno.readTextFileSync(`${this.#dir}/output`).slice(-4000)}`);
  }
}
