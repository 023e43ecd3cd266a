// A meta server as a process of its own that is measured: the steps of its event loop, its processor time, its log.

import { runtimeEnvironment } from "../../roles/process/runtime_flags.ts";

const START_MS = 30_000;
/** Of /proc/PID/stat. */
const TICK_MS = 10;

/** How it is started. */
export interface MetaProcessOptions {
  readonly cluster: string;
  readonly coordinator: string;
  /** Where its log, its steps and its data go. */
  readonly dir: string;
  readonly name: string;
  /** Further flags. */
  readonly flags: readonly string[];
  /** Where its processor profile goes when it ends. @default nowhere */
  readonly profile: string | undefined;
}

/** See the file comment. */
export class MetaProcess {
  /** "host:port"; the same for its whole life. While it is down no program dials from this host, and so takes its port. */
  address = "127.2.0.1:0";
  readonly #options: MetaProcessOptions;
  #child: Deno.ChildProcess | undefined;

  constructor(options: MetaProcessOptions) {
    this.#options = options;
  }

  /** Starts it, also again. @throws {Error} If it does not say where it listens. */
  async start(): Promise<void> {
    const { cluster, coordinator, dir, name, flags, profile } = this.#options;
    const here = (path: string) => new URL(path, import.meta.url).pathname;
    const child = new Deno.Command(Deno.execPath(), {
      args: [
        ...[
          "run",
          "--quiet",
          "-A",
          "--no-check",
          `--preload=${here("step_watch.ts")}`,
        ],
        ...(profile === undefined ? [] : ["--cpu-prof", `--cpu-prof-dir=${profile}`]),
        ...[here("../../roles/main.ts"), "meta", "--cluster", cluster, "--listen", this.address],
        ...["--data-dir", `${dir}/${name}`, "--coordinator", coordinator],
        ...["--log-file", this.#path("log"), "--log-level", "warn", ...flags],
      ],
      env: {
        ...runtimeEnvironment("meta", Deno.env.toObject()),
        PEGASUS_STEPS: this.#path("steps"),
      },
      stdout: "piped",
    }).spawn();
    this.#child = child;
    const reader = child.stdout.pipeThrough(new TextDecoderStream()).getReader();
    const timer = setTimeout(() => void reader.cancel(), START_MS);
    const { value = "" } = await reader.read();
    clearTimeout(timer);
    const address = /127\.2\.0\.1:\d+/.exec(value)?.[0];
    if (address === undefined) throw new Error(`${name} did not say where it listens: ${value}`);
    this.address = address;
    void (async () => {
      while (!(await reader.read()).done);
    })();
  }

  #path(kind: "log" | "steps"): string {
    return `${this.#options.dir}/${this.#options.name}.${kind}`;
  }

  /** Ends it as a crash would. */
  kill(): Promise<void> {
    return this.#end("SIGKILL");
  }

  stop(): Promise<void> {
    return this.#end("SIGTERM");
  }

  async #end(signal: Deno.Signal): Promise<void> {
    const child = this.#child;
    this.#child = undefined;
    try {
      child?.kill(signal);
    } catch {
      // It ended by itself.
    }
    await child?.status;
  }

  /** What was written down since then (Unix ms) by step_watch.ts: ms of processor time, and what else is told. */
  steps(kind: "step" | "turn" | "reign", since: number): { readonly ms: number; about: string }[] {
    const lines = Deno.readTextFileSync(this.#path("steps")).split("\n").map((line) =>
      line.split(" ")
    );
    return lines.filter(([at, what]) => Number(at) >= since && what === kind)
      .map(([, , ms, about = ""]) => ({ ms: Number(ms), about }));
  }

  /** Processor time since its start. */
  usedMs(): number {
    const stat = Deno.readTextFileSync(`/proc/${this.#child!.pid}/stat`);
    const [user, system] = stat.slice(stat.lastIndexOf(")") + 2).split(" ").slice(11, 13);
    return (Number(user) + Number(system)) * TICK_MS;
  }

  /** Lines of its log that say something, since then (Unix ms). */
  lines(text: string, since: number): string[] {
    return Deno.readTextFileSync(this.#path("log")).split("\n")
      .filter((line) => line.includes(text) && Date.parse(line.split(" ")[0]!) >= since);
  }
}
