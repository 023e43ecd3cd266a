// When Deno runs from source, it reads files to format a stack trace, and panics if it cannot open any.

/** The stack trace of a caught value, or only its text if it reports the open file limit. */
export function stackOf(error: unknown): string {
  const text = String(error);
  return error instanceof Error && !/too many open files/i.test(text) ? error.stack ?? text : text;
}
