// Numbers as text for people, in messages of every role.

/** A number and what it counts: "1 row", "2 rows". */
export function counted(number: number, noun: string): string {
  return `${number} ${noun}${number === 1 ? "" : "s"}`;
}

/** A size in whole mebibytes, rounded up: "3 MiB". */
export function formatMib(bytes: number): string {
  return `${Math.ceil(bytes / 2 ** 20)} MiB`;
}
