// A real API server of Kubernetes takes docs/deploy/kubernetes, and its controller makes all pods: they keep to the
// "restricted" standard of their namespace. No node runs them. The programs are kubernetes-server, kubernetes-client and
// etcd of conda-forge.

import assert from "node:assert/strict";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";
import { reservePort } from "../support/ports.ts";

const FOLDER = new URL("../../docs/deploy/kubernetes", import.meta.url).pathname;
const PODS = 9;
const WAIT_MS = 120_000;

/** Programs of one control plane, below a directory of its own. */
class ControlPlane implements AsyncDisposable {
  readonly #dir = Deno.makeTempDirSync({ prefix: "kubernetes-" });
  readonly #running: Deno.ChildProcess[] = [];

  async run(name: string, ...args: string[]): Promise<{ code: number; said: string }> {
    const env = { KUBECONFIG: `${this.#dir}/config` };
    const { code, stdout, stderr } = await new Deno.Command(name, { args, env, cwd: this.#dir })
      .output();
    const decoder = new TextDecoder();
    return { code, said: decoder.decode(stdout) + decoder.decode(stderr) };
  }

  #start(name: string, flags: Readonly<Record<string, string>>): void {
    const args = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`);
    const options = { args, cwd: this.#dir, stdout: "null", stderr: "null" } as const;
    this.#running.push(new Deno.Command(name, options).spawn());
  }

  async start(): Promise<void> {
    const [store, peers, api] = [reservePort(), reservePort(), reservePort()];
    const local = "127.0.0.1";
    await this.run("openssl", "genrsa", "-out", "key", "2048");
    Deno.writeTextFileSync(`${this.#dir}/tokens`, 'token,admin,1,"system:masters"\n');
    const settings = {
      apiVersion: "v1",
      kind: "Config",
      clusters: [{
        name: "c",
        cluster: { server: `https://${local}:${api}`, "insecure-skip-tls-verify": true },
      }],
      users: [{ name: "u", user: { token: "token" } }],
      contexts: [{ name: "x", context: { cluster: "c", user: "u" } }],
      "current-context": "x",
    };
    Deno.writeTextFileSync(`${this.#dir}/config`, JSON.stringify(settings));
    this.#start("etcd", {
      "data-dir": "etcd",
      "listen-client-urls": `http://${local}:${store}`,
      "advertise-client-urls": `http://${local}:${store}`,
      "listen-peer-urls": `http://${local}:${peers}`,
      "initial-advertise-peer-urls": `http://${local}:${peers}`,
      "initial-cluster": `default=http://${local}:${peers}`,
    });
    this.#start("kube-apiserver", {
      "etcd-servers": `http://${local}:${store}`,
      "bind-address": local,
      "advertise-address": local,
      "secure-port": `${api}`,
      "cert-dir": "certificates",
      "service-account-issuer": "https://kubernetes",
      "service-account-key-file": "key",
      "service-account-signing-key-file": "key",
      "token-auth-file": "tokens",
      "service-cluster-ip-range": "10.96.0.0/16",
      // Nothing makes the accounts that it would ask for.
      "disable-admission-plugins": "ServiceAccount",
    });
    const isReady = async () => (await this.run("kubectl", "get", "--raw=/readyz")).code === 0;
    await waitFor("the API server is ready", isReady, { timeoutMs: WAIT_MS, intervalMs: 500 });
    this.#start("kube-controller-manager", {
      "kubeconfig": "config",
      "leader-elect": "false",
      "secure-port": "0",
      "controllers": "statefulset-controller",
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const child of this.#running.toReversed()) {
      child.kill("SIGKILL");
      await child.status;
    }
    Deno.removeSync(this.#dir, { recursive: true });
  }
}

Deno.test(
  "Kubernetes takes the manifests, and makes all pods",
  needs("kubernetes", "etcd", "openssl"),
  async () => {
    await using plane = new ControlPlane();
    await plane.start();
    const { code, said } = await plane.run("kubectl", "apply", "-k", FOLDER);
    assert.equal(code, 0, said);
    assert.doesNotMatch(said, /Warning/);
    let pods = "";
    const areMade = async () => {
      pods = (await plane.run("kubectl", "get", "pods", "-n", "pegasus", "-o", "name")).said;
      return pods.match(/^pod\//gm)?.length === PODS;
    };
    await waitFor(() => pods, areMade, { timeoutMs: WAIT_MS, intervalMs: 500 });
  },
);
