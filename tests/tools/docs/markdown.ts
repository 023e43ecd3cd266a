// Markdown helpers for the generated reference pages.

/** The opening lines of a generated page. The formatter skips it, so table rows are not padded. */
export function pageHeader(title: string, source: string): string[] {
  return [
    "<!-- deno-fmt-ignore-file -->",
    `<!-- Generated from ${source} by \`deno task docs\`. Do not edit. -->`,
    "",
    `# ${title}`,
    "",
  ];
}

/** Escapes plain text, leaving its code spans alone, so that Markdown shows it as written. */
export function escaped(text: string): string {
  return text.split(/(`[^`]*`)/)
    .map((part, i) => i % 2 === 1 ? part : part.replace(/[\\<*]/g, "\\$&")).join("");
}

/** A code span, or nothing for an empty text. */
export function code(text: string): string {
  return text === "" ? "" : `\`${text}\``;
}

/** A name in a table cell that can be linked to as `page.md#name`. */
export function anchored(name: string): string {
  const id = name.toLowerCase().replace(/[^\w-]+/g, "-").replace(/^-|-$/g, "") || "root";
  return `<a id="${id}"></a>${code(name)}`;
}

/** A table. Cells hold Markdown. */
export function table(head: readonly string[], rows: readonly (readonly string[])[]): string[] {
  const line = (cells: readonly string[]): string =>
    `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`;
  return [line(head), line(head.map(() => "---")), ...rows.map(line)];
}
