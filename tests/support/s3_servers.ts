// Stores that speak S3, for tests: MinIO, SeaweedFS and rclone as conda-forge has them, on free loopback ports, state in a
// temporary directory. They die with the test process.

import { AwsV4Signer } from "aws4fetch";

const KEY_ID = "tester";
const SECRET = "testing-secret";
const START_MS = 120_000;

/** What a server is told. @param ports Free ones, as many as there are */
type Words = (dir: string, ports: readonly number[]) => readonly string[];

/** By the name of the program; the first port is that of S3. */
const SERVERS: Readonly<Record<string, Words>> = {
  minio: (dir, [port, console]) =>
    ["server", `${dir}/data`, "--address", `127.0.0.1:${port}`].concat(
      ["--console-address", `127.0.0.1:${console}`, "--quiet"],
    ),
  weed: (dir, ports) => {
    const names = ["s3.port", "master.port", "master.port.grpc", "volume.port", "volume.port.grpc"]
      .concat(["filer.port", "filer.port.grpc", "s3.port.grpc", "s3.port.iceberg"]);
    const said = names.map((name, i) => `-${name}=${ports[i]}`);
    // Volumes of its usual size would need more of a disk than tests may have.
    return ["server", `-dir=${dir}/data`, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3", ...said]
      .concat(["-master.volumeSizeLimitMB=64", "-volume.max=50", "-volume.minFreeSpace=0"]);
  },
  rclone: (dir, [port]) =>
    ["serve", "s3", "--addr", `127.0.0.1:${port}`, "--auth-key", `${KEY_ID},${SECRET}`].concat(
      ["--config", "", `${dir}/data`],
    ),
};
const PORTS = 9;

/** Programs that can be started, by name. */
export const S3_PROGRAMS = Object.keys(SERVERS);

function freePorts(count: number): number[] {
  const listeners = Array.from(
    { length: count },
    () => Deno.listen({ hostname: "127.0.0.1", port: 0 }),
  );
  const ports = listeners.map(({ addr }) => addr.port);
  for (const listener of listeners) listener.close();
  return ports;
}

/** See the file comment. */
export class TestS3 implements AsyncDisposable {
  readonly place: { endpoint: string; region: string; keyId: string; secret: string };
  readonly #dir: string;
  readonly #ports: readonly number[];
  readonly #child: Deno.ChildProcess;

  private constructor(dir: string, ports: readonly number[], child: Deno.ChildProcess) {
    this.#dir = dir;
    this.#ports = ports;
    this.#child = child;
    const endpoint = `http://127.0.0.1:${ports[0]}`;
    this.place = { endpoint, region: "us-east-1", keyId: KEY_ID, secret: SECRET };
  }

  /** A running server without buckets. */
  static async start(program: string): Promise<TestS3> {
    const dir = await Deno.makeTempDir({ prefix: `pegasus_${program}_` });
    await Deno.mkdir(`${dir}/data`);
    const ports = freePorts(PORTS);
    const run = `exec setpriv --pdeathsig KILL "$@" >"${dir}/output" 2>&1`;
    const child = new Deno.Command("sh", {
      args: ["-c", run, "sh", program, ...SERVERS[program]!(dir, ports)],
      cwd: dir,
      env: {
        HOME: dir,
        MINIO_ROOT_USER: KEY_ID,
        MINIO_ROOT_PASSWORD: SECRET,
        MINIO_UPDATE: "off",
        // One volume for each bucket, not seven.
        WEED_MASTER_VOLUME_GROWTH_COPY_1: "1",
        AWS_ACCESS_KEY_ID: KEY_ID,
        AWS_SECRET_ACCESS_KEY: SECRET,
      },
      stdin: "null",
    }).spawn();
    const server = new TestS3(dir, ports, child);
    try {
      await server.#untilReady();
      return server;
    } catch (error) {
      await server[Symbol.asyncDispose]();
      throw error;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    try {
      this.#child.kill("SIGKILL");
    } catch {
      // It ended by itself.
    }
    await this.#child.status;
    await Deno.remove(this.#dir, { recursive: true });
    // SeaweedFS makes them there, wherever its data are.
    for (const port of this.#ports) {
      for (const part of ["master-grpc", "volume-grpc", "filer", "filer-grpc", "s3", "s3-grpc"]) {
        await Deno.remove(`/tmp/seaweedfs-${part}-${port}.sock`).catch(() => {});
      }
    }
  }

  /** As an operator's tool does. */
  async makeBucket(bucket: string, headers: Readonly<Record<string, string>> = {}): Promise<void> {
    const status = await this.#put(`/${bucket}`, headers);
    if (status !== 200) throw new Error(`No bucket: ${status}`);
  }

  async #put(path: string, headers: Readonly<Record<string, string>>): Promise<number> {
    const { endpoint, region, keyId: accessKeyId, secret: secretAccessKey } = this.place;
    const options = { accessKeyId, secretAccessKey, service: "s3", region, headers };
    const request = { method: "PUT", url: endpoint + path, ...options };
    const signed = await new AwsV4Signer(request).sign();
    const response = await fetch(signed.url, { method: "PUT", headers: signed.headers });
    await response.body?.cancel();
    return response.status;
  }

  /** It is ready when it makes a bucket, and stores an object there. */
  async #untilReady(): Promise<void> {
    const until = performance.now() + START_MS;
    const isReady = async () =>
      await this.#put("/first", {}) < 500 && await this.#put("/first/object", {}) === 200;
    while (!await isReady().catch(() => false)) {
      if (performance.now() > until) {
        throw new Error(`It does not start: ${await Deno.readTextFile(`${this.#dir}/output`)}`);
      }
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  }
}
