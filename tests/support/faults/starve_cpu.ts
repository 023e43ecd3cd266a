// CPU starvation of one process, by stopping and continuing it. A cgroup quota would not affect a lightly loaded
// server, whereas a busy host delays every wakeup.

const PERIOD_MS = 100;

/**
 * Lets a process run for only a part of every 100 ms. The caller's event loop must keep running.
 *
 * @param share The fraction of the time in which it runs.
 * @returns A function that ends the fault. Call it before the process is stopped or killed.
 */
export function starveCpu(pid: number, share = 0.1): () => void {
  let timer: ReturnType<typeof setTimeout>;
  const pause = () => {
    Deno.kill(pid, "SIGSTOP");
    timer = setTimeout(resume, PERIOD_MS * (1 - share));
  };
  const resume = () => {
    Deno.kill(pid, "SIGCONT");
    timer = setTimeout(pause, PERIOD_MS * share);
  };
  pause();
  return () => {
    clearTimeout(timer);
    Deno.kill(pid, "SIGCONT");
  };
}
