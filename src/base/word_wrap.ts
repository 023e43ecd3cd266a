// Wraps help text at spaces.

/** Returns `head` followed by the words of a text, in lines of at most `width` characters that continue below the first word. */
export function wrapWords(head: string, text: string, width: number): string {
  const lines: string[] = [];
  let line = head;
  for (const [i, word] of text.split(" ").entries()) {
    if (i > 0 && line.length + word.length >= width) {
      lines.push(line);
      line = " ".repeat(head.length);
    }
    line += line.length === head.length ? word : ` ${word}`;
  }
  return [...lines, line].join("\n");
}
