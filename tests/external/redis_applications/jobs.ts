// Runs the jobs of real Redis libraries as processes, each against the server at a URL.

import { fileURLToPath } from "node:url";
import { PROGRAMS, type Requirement } from "../../support/requirements.ts";
import { UNAVOIDABLE_SKIPS } from "../../support/unavoidable_skips.ts";

/** One library's job. */
export interface Job {
  readonly name: string;
  readonly command: readonly string[];
  readonly requirements: readonly Requirement[];
}

const here = (file: string) => fileURLToPath(new URL(file, import.meta.url));
export const PYTHON = [PROGRAMS["python-applications"].files[0]!, "-B"];
export const DENO = [Deno.execPath(), "run", "--quiet", "--no-config", "--no-lock", "--allow-all"];

function dramatiq(): string | undefined {
  const directories = (Deno.env.get("PYTHONPATH") ?? "").split(":").filter((path) => path !== "");
  const hasIt = directories.some((path) =>
    [...Deno.readDirSync(path)].some(({ name }) => name === "dramatiq")
  );
  return hasIt ? undefined : UNAVOIDABLE_SKIPS.dramatiq;
}

function jobsOf(names: string[], command: string[], ...requirements: Requirement[]): Job[] {
  return names.map((name) => ({ name, command: [...command, name], requirements }));
}

export const JOBS: readonly Job[] = [
  ...jobsOf(
    ["redis-py", "django", "rq", "celery"],
    [...PYTHON, here("python_jobs.py")],
    "python-applications",
  ),
  ...jobsOf(["dramatiq"], [...PYTHON, here("python_jobs.py")], "python-applications", dramatiq),
  ...jobsOf(["rails", "sidekiq"], ["ruby", "-W0", here("ruby_jobs.rb")], "ruby-applications"),
  ...jobsOf(["clients", "keyv", "connect-redis", "bull", "bullmq"], [
    ...DENO,
    here("javascript_jobs.mjs"),
  ]),
];

/**
 * Runs a job on an empty database.
 *
 * @param tasks The number of tasks that the workers of a queue process. Bulk operations take twice as many keys plus 100.
 * @throws {Error} If one of the job's checks fails.
 */
export function runJob(
  job: Job,
  url: string,
  tasks: number,
): Promise<{ versions: string[]; ms: number }> {
  return resultOf(job.name, [...job.command, url, String(tasks)]);
}

/** Runs a program, and parses the last line of its output as JSON. */
export async function resultOf<T>(name: string, [program, ...args]: readonly string[]): Promise<T> {
  const signal = AbortSignal.timeout(300_000);
  const { code, stdout, stderr } = await new Deno.Command(program!, { args, signal }).output();
  const decoder = new TextDecoder();
  if (code !== 0) {
    throw new Error(`${name} exited with ${code}: ${decoder.decode(stderr).slice(-3000)}`);
  }
  return JSON.parse(decoder.decode(stdout).trim().split("\n").at(-1)!);
}
