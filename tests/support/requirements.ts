// The outside programs that tests need, and the packages that provide them. A test declares them with `needs`, and is
// reported as skipped where one is missing. `.ci/run` installs from the same table.

/** An outside program. */
export interface Program {
  /** Commands on PATH or absolute paths, all of which must exist. "a|b" accepts either. */
  readonly files: readonly string[];
  /** Debian packages that provide the files. */
  readonly apt?: string;
  /** conda-forge packages, for programs that Debian does not have. */
  readonly conda?: string;
  /** The conda-forge packages are installed in this directory, which is not on PATH, because their commands have taken names. */
  readonly prefix?: string;
  /** Only nightly tests need it, so an ordinary CI run does not install it. */
  readonly isNightly?: boolean;
}

const PYTHON_PACKAGES = "/usr/lib/python3/dist-packages";

const CACHE = Deno.env.get("XDG_CACHE_HOME") || `${Deno.env.get("HOME")}/.cache`;

function inOwnPrefix(conda: string, command: string, name = conda): Program {
  const prefix = `${CACHE}/pegasus-ci-${name.replace(/\W+/g, "-")}`;
  return { files: [`${prefix}/bin/${command}`], conda, prefix };
}

export const PROGRAMS = {
  "actionlint": { files: ["actionlint"], conda: "actionlint" },
  "buildah": {
    files: ["buildah", "/usr/sbin/debootstrap"],
    apt: "buildah debootstrap",
    isNightly: true,
  },
  "cc": { files: ["cc", "/usr/include/stdio.h"], apt: "gcc libc6-dev" },
  "c++": { files: ["c++"], apt: "g++" },
  "chromium": { files: ["chromium|chromium-browser|google-chrome"], apt: "chromium" },
  "etcd": { files: ["etcd"], apt: "etcd-server" },
  "faketime": {
    files: [`/usr/lib/${Deno.build.arch}-linux-gnu/faketime/libfaketime.so.1`],
    apt: "libfaketime",
  },
  "feast": {
    ...inOwnPrefix("python=3.12 feast=0.59 redis-py", "python", "feast"),
    isNightly: true,
  },
  "git": { files: ["git"], apt: "git" },
  "hadoop": inOwnPrefix("python=3.7 pyspark=2.4.6 openjdk=17", "java", "hadoop"),
  "haproxy": { files: ["/usr/sbin/haproxy"], apt: "haproxy" },
  "jersey": {
    files: ["jersey1-core", "jersey1-server", "jersey1-servlet", "jsr311-api", "asm"]
      .map((name) => `/usr/share/java/${name}.jar`),
    apt: "libjersey1-servlet-java libasm-java",
  },
  "kerberos": {
    files: ["krb5kdc", "kdb5_util", "kadmin.local", "kinit"],
    apt: "krb5-kdc krb5-admin-server krb5-user",
  },
  "kubernetes": {
    files: ["kube-apiserver", "kube-controller-manager", "kubectl"],
    conda: "kubernetes-server kubernetes-client",
  },
  "kvrocks": { files: ["kvrocks"], conda: "kvrocks" },
  "minio": { files: ["minio"], conda: "minio-server" },
  "mongod": { files: ["mongod"], conda: "mongodb" },
  "namespaces": {
    files: ["/usr/sbin/ip", "/usr/sbin/nft", "/usr/bin/unshare", "/usr/bin/setpriv"],
    apt: "iproute2 nftables util-linux",
  },
  "openssl": { files: ["openssl"], apt: "openssl" },
  "prlimit": { files: ["/usr/bin/prlimit"], apt: "util-linux" },
  "prometheus": { files: ["prometheus", "promtool"], apt: "prometheus" },
  "ps": { files: ["ps"], apt: "procps" },
  "python-applications": inOwnPrefix(
    "python=3.12 redis-py=7.4 django=6.0 django-redis=6.0 rq=2.4 celery=5.6",
    "python",
    "python-applications",
  ),
  "rclone": { files: ["rclone"], conda: "rclone" },
  "redis": { files: ["redis-server", "redis-cli"], apt: "redis-server" },
  "redis8": inOwnPrefix("redis-server=8", "redis-server"),
  "redis-py": { files: [`${PYTHON_PACKAGES}/redis/cluster.py`], apt: "python3-redis" },
  "ruby-applications": { files: ["ruby", "sidekiq"], apt: "ruby-sidekiq ruby-activesupport" },
  "sasl": { files: ["sasl-sample-client"], apt: "sasl2-bin libsasl2-modules-gssapi-mit" },
  "spark": inOwnPrefix(
    "python=3.12 pyspark=4.1 pyarrow openjdk=17 ruff=0.16 mypy=1.20",
    "spark-submit",
    "spark",
  ),
  "strace": { files: ["strace"], apt: "strace" },
  "swift": {
    files: [`${PYTHON_PACKAGES}/swift/common/wsgi.py`, "/usr/bin/memcached", "/usr/bin/setpriv"],
    apt: "python3-swift memcached",
  },
  "valkey": inOwnPrefix("valkey-server=9", "valkey-server"),
  "weed": { files: ["weed"], conda: "seaweedfs" },
  "zookeeper": {
    files: ["/usr/share/java/zookeeper.jar", "/usr/bin/java", "/usr/bin/setpriv"],
    apt: "zookeeper default-jre-headless",
  },
} as const satisfies Record<string, Program>;

export type ProgramName = keyof typeof PROGRAMS;

/** A program, or a check that returns why this machine cannot run the test and what to do about it. */
export type Requirement = ProgramName | (() => string | undefined);

/** Starts the line that tells why tests are skipped. The test runner repeats these lines in its summary. */
export const SKIPPED = "SKIPPED: ";

function isFile(path: string): boolean {
  try {
    return Deno.statSync(path).isFile;
  } catch {
    return false;
  }
}

/** Returns the path of a command. An unprivileged user's PATH lacks /usr/sbin, so that is searched last. */
export function findProgram(names: string): string | undefined {
  const directories = [...(Deno.env.get("PATH") ?? "").split(":"), "/usr/sbin"];
  return names.split("|")
    .flatMap((name) => name.startsWith("/") ? [name] : directories.map((dir) => `${dir}/${name}`))
    .find(isFile);
}

/** Returns why a requirement is not met, with the remedy, or `undefined` if it is met. */
export function unmet(requirement: Requirement): string | undefined {
  if (typeof requirement === "function") return requirement();
  const { files, apt, conda, prefix }: Program = PROGRAMS[requirement];
  if (files.every((file) => findProgram(file) !== undefined)) return undefined;
  const install = apt === undefined
    ? `micromamba ${
      prefix === undefined ? "install" : `create -p ${prefix}`
    } -c conda-forge ${conda}`
    : `apt-get install -y --no-install-recommends ${apt}`;
  return `${requirement} is not installed. Install it with: ${install}`;
}

/** Options of a test that is skipped unless all requirements are met: `Deno.test(name, needs("redis"), fn)`. */
export function needs(...requirements: readonly Requirement[]): { ignore: boolean } {
  for (const requirement of requirements) {
    const reason = unmet(requirement);
    if (reason === undefined) continue;
    console.warn(SKIPPED + reason);
    return { ignore: true };
  }
  return { ignore: false };
}
