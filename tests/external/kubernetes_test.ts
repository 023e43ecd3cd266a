// A real API server of Kubernetes takes docs/deploy/kubernetes, and its controller makes all pods: they keep to the
// "restricted" standard of their namespace. No node runs them. The programs are kubernetes-server, kubernetes-client and
// etcd of conda-forge.

import assert from "node:assert/strict";
import { needs } from "../support/requirements.ts";
import { blocksOf, ROOT } from "../support/terminal.ts";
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

  kubectl(...args: string[]): Promise<{ code: number; said: string }> {
    return this.run("kubectl", "--namespace=pegasus", ...args);
  }

  /** The UIDs of the pods, by name. */
  async pods(): Promise<Map<string, string>> {
    const { items } = JSON.parse((await this.kubectl("get", "pods", "-o", "json")).said);
    return new Map(items.map(({ metadata }) => [metadata.name, metadata.uid]));
  }

  /** Reports a running pod, as a kubelet would. */
  async setReady(name: string, isReady: boolean): Promise<void> {
    const since = "2020-01-01T00:00:00Z";
    const status = {
      phase: "Running",
      conditions: [{
        type: "Ready",
        status: isReady ? "True" : "False",
        lastTransitionTime: since,
      }],
      containerStatuses: [{ name: "replica", state: { running: { startedAt: since } } }],
    };
    const patch = ["--subresource=status", "--type=merge", "-p", JSON.stringify({ status })];
    const { code, said } = await this.kubectl("patch", "pod", name, ...patch);
    assert.equal(code, 0, said);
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

async function checkRollout(plane: ControlPlane): Promise<void> {
  const set = "pegasus-replica";
  const names = [0, 1, 2].map((ordinal) => `${set}-${ordinal}`);
  const before = await plane.pods();
  const replaced = async () => {
    const now = await plane.pods();
    return names.filter((name) => now.get(name) !== before.get(name));
  };
  const rollOut = (seconds: number) =>
    plane.run("env", `WAIT_SECONDS=${seconds}`, "sh", `${FOLDER}/rollout.sh`, set);
  for (const name of names) await plane.setReady(name, name !== names[0]);
  await plane.kubectl("rollout", "restart", `statefulset/${set}`);
  const isObserved = "--for=jsonpath={.status.observedGeneration}=3";
  await plane.kubectl("wait", isObserved, `statefulset/${set}`, "--timeout=120s");
  assert.match((await rollOut(1)).said, /Stopping, because pegasus-replica is not available/);
  assert.deepEqual(await replaced(), [], "nothing stops while a pod is unready");

  await plane.setReady(names[0], true);
  const rollout = rollOut(WAIT_MS / 1000);
  for (const [i, name] of names.entries()) {
    const isNew = async () =>
      ![undefined, before.get(name)].includes((await plane.pods()).get(name));
    await waitFor(`${name} is replaced`, isNew, { timeoutMs: WAIT_MS, intervalMs: 1000 });
    assert.deepEqual(await replaced(), names.slice(0, i + 1));
    await plane.setReady(name, true);
  }
  const { code, said } = await rollout;
  assert.equal(code, 0, said);
}

Deno.test(
  "Kubernetes takes the manifests, and a rollout stops one server at a time",
  needs("kubernetes", "etcd", "openssl"),
  async () => {
    await using plane = new ControlPlane();
    await plane.start();
    // Earlier manifests had no update strategy, so their clusters have the default one.
    const earlier =
      `kubectl kustomize ${FOLDER} | grep -Ev 'updateStrategy:|OnDelete|rollingUpdate:'`;
    assert.equal((await plane.run("sh", "-c", `${earlier} | kubectl apply -f -`)).code, 0);
    // No node makes the pods ready, which the last command waits for.
    const commands = blocksOf("docs/operate/deploy-kubernetes.md", "Kubernetes")[0]!
      .replace(/.*rollout\.sh\n/, "").replaceAll("docs/", `${ROOT}/docs/`);
    const { code, said } = await plane.run("sh", "-ec", commands);
    assert.equal(code, 0, said);
    assert.doesNotMatch(said, /Warning/);
    let pods = "";
    const areMade = async () => {
      pods = (await plane.run("kubectl", "get", "pods", "-n", "pegasus", "-o", "name")).said;
      return pods.match(/^pod\//gm)?.length === PODS;
    };
    await waitFor(() => pods, areMade, { timeoutMs: WAIT_MS, intervalMs: 500 });
    const mounted = "jsonpath={.items[*].spec.volumes[*].secret.secretName}";
    const secrets = new Set((await plane.kubectl("get", "pods", "-o", mounted)).said.split(" "));
    assert.equal(secrets.size, 2);
    assert.equal((await plane.kubectl("get", "secrets", ...secrets)).code, 0);
    await checkRollout(plane);
  },
);
