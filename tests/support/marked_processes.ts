// Servers detach from the program that starts them, so they are found by an environment variable that they inherit.

/** Returns a new name for that variable. */
export function newMark(): string {
  return `TEST_JOB_${crypto.randomUUID().slice(0, 8)}`;
}

/** Returns the text of a file, or "" if it cannot be read. */
export function readOrEmpty(path: string): string {
  try {
    return Deno.readTextFileSync(path);
  } catch {
    // The process has exited or belongs to another user, or `deno test` wrote no report.
    return "";
  }
}

/** Kills the processes that have the variable `mark`, and returns their command lines. Only Linux lists them. */
export function killMarked(mark: string): string[] {
  if (Deno.build.os !== "linux") return [];
  const killed: string[] = [];
  for (const { name } of Deno.readDirSync("/proc")) {
    if (!/^\d+$/.test(name) || !readOrEmpty(`/proc/${name}/environ`).includes(`${mark}=`)) continue;
    const command = readOrEmpty(`/proc/${name}/cmdline`).replaceAll("\0", " ").trim();
    try {
      Deno.kill(Number(name), "SIGKILL");
      killed.push(command);
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) throw error;
    }
  }
  // A process can start another one until it is killed.
  return killed.length === 0 ? [] : [...new Set([...killed, ...killMarked(mark)])];
}
