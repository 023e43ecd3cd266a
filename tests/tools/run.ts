// `deno task test` and `deno task test:long`: runs tests, and ends what they started. Invariants: when this program ends,
// by itself or by SIGINT or SIGTERM, no process is left that a test started, however deep below it; and no such process
// lives longer than a test may take, so that the test that waits for it goes on, and fails. Processes are known by a variable
// that they inherit. docs/internals/testing.md, "Running them".

/** What measures or soaks. */
const LONG = "tests/long";
/** Real clusters wait more than they work. More side by side than this would need too much memory. */
const JOBS_MAX = 4;
const PERMISSIONS = ["read", "write", "net", "env", "sys", "ffi", "run"].map((name) =>
  `--allow-${name}`
);
/** No test needs a process for so long, seconds. */
const PROCESS_SECONDS = 300;
/** Nor one that measures or soaks, or that a developer runs by itself. */
const LONG_PROCESS_SECONDS = 900;
const LOOK_MS = 5000;
/** What was asked to end by a signal gets so long. */
const END_MS = 5000;

/** A name of its own, because one run may be started by a test of another. */
const MARK = `PEGASUS_TEST_RUN_${crypto.randomUUID().slice(0, 8)}`;

interface Found {
  readonly pid: number;
  readonly seconds: number;
  readonly command: string;
}

/** Processes that tests started, but for `deno test` itself. */
function started(own: number): Found[] {
  const script = `ps -o pid=,etimes=,args= -p "$(grep -lsz "^$0=" /proc/[0-9]*/environ |
    cut -d/ -f3 | grep -vx "$1" | paste -sd, -)" 2>/dev/null`;
  const { stdout } = new Deno.Command("sh", { args: ["-c", script, MARK, `${own}`] }).outputSync();
  const lines = new TextDecoder().decode(stdout).matchAll(/^ *(\d+) +(\d+) (.*)$/gm);
  return [...lines].map(([, pid, seconds, command]) => ({
    pid: Number(pid),
    seconds: Number(seconds),
    command: command!,
  }));
}

function end({ pid }: Found): void {
  try {
    Deno.kill(pid, "SIGKILL");
  } catch {
    // It has ended.
  }
}

let running: Deno.ChildProcess | undefined;
let interrupted: Deno.Signal | undefined;

/** Runs `deno test`. @returns Its exit code. */
async function run(args: readonly string[], processSeconds: number): Promise<number> {
  const child = running = new Deno.Command(Deno.execPath(), {
    args: ["test", "--no-prompt", ...PERMISSIONS, ...args],
    env: { DENO_JOBS: `${Math.min(JOBS_MAX, navigator.hardwareConcurrency)}`, [MARK]: "1" },
  }).spawn();
  const look = setInterval(() => {
    for (const found of started(child.pid)) {
      if (found.seconds < processSeconds) continue;
      console.error(`Ended after ${found.seconds} s: ${found.command}`);
      end(found);
    }
  }, LOOK_MS);
  const { code } = await child.status;
  clearInterval(look);
  // One that starts others may do so until it is gone itself.
  for (let left = started(0); left.length > 0; left = started(0)) {
    if (interrupted === undefined) {
      for (const { command } of left) console.error(`Left running by a test: ${command}`);
    }
    left.forEach(end);
  }
  return code;
}

for (const signal of ["SIGINT", "SIGTERM"] as const) {
  Deno.addSignalListener(signal, () => {
    interrupted = signal;
    const child = running;
    try {
      child?.kill(signal);
      setTimeout(() => child?.kill("SIGKILL"), END_MS);
    } catch {
      // It has ended.
    }
  });
}

const isLong = Deno.args[0] === "--long";
const args = isLong ? Deno.args.slice(1) : Deno.args;
const isNamed = args.some((word) => /\.ts$|^(\.\/)?tests(\/|$)/.test(word));
const seconds = isLong || isNamed ? LONG_PROCESS_SECONDS : PROCESS_SECONDS;
// What measures is alone, and who looks at one test reads what it says in order.
const which = isLong ? [LONG] : isNamed ? [] : ["--parallel", `--ignore=${LONG}`, "tests"];
const code = await run(
  [...which, ...args],
  Number(Deno.env.get("PEGASUS_TEST_PROCESS_SECONDS") ?? seconds),
);
const ended = { SIGINT: 130, SIGTERM: 143 } as Record<string, number>;
Deno.exit(interrupted === undefined ? code : ended[interrupted]);
