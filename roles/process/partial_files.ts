// Removes the temporary files of unfinished output when a signal or an early exit ends the process.

/** The exit code after each signal: 128 + its number. */
const SIGNALS = { SIGHUP: 129, SIGTERM: 143 } as const;

const paths = new Set<string>();
let stopListening: (() => void) | undefined;

function removeAll(): void {
  for (const path of paths) {
    try {
      Deno.removeSync(path);
    } catch {
      // It has just been renamed, or cannot be removed; the process is ending.
    }
  }
}

function ignore(): void {}

/**
 * Deno's first listener for any signal undoes `nohup` for good. A process whose output is not on a terminal, as under `nohup`,
 * therefore ignores SIGHUP from then on.
 */
function handledSignals(): readonly (keyof typeof SIGNALS)[] {
  if (Deno.build.os === "windows") return [];
  if (Deno.stdout.isTerminal() || Deno.stderr.isTerminal()) return ["SIGTERM", "SIGHUP"];
  Deno.addSignalListener("SIGHUP", ignore);
  return ["SIGTERM"];
}

function listen(): () => void {
  const listeners = handledSignals().map((name) => [name, () => Deno.exit(SIGNALS[name])] as const);
  for (const [name, listener] of listeners) Deno.addSignalListener(name, listener);
  addEventListener("unload", removeAll);
  return () => {
    for (const [name, listener] of listeners) Deno.removeSignalListener(name, listener);
    removeEventListener("unload", removeAll);
  };
}

/** Removes a file if the process ends before the result is disposed. A server, which handles signals itself, must not call it. */
export function removeOnExit(path: string): Disposable {
  paths.add(path);
  stopListening ??= listen();
  return {
    [Symbol.dispose]() {
      if (!paths.delete(path) || paths.size > 0) return;
      stopListening?.();
      stopListening = undefined;
    },
  };
}
