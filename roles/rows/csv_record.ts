// One record of a CSV file as RFC 4180 has it: only a quote that begins a field opens it, and the one that closes it
// ends it. What separates the fields is the file's own.

/** How the fields of a file stand beside each other. */
export interface CsvStyle {
  /** One character. */
  readonly separator: string;
  /** Blanks behind a separator belong to it. */
  readonly skipsBlanks: boolean;
  /** What ends a line: \n or \r. */
  readonly lineEnd: string;
  /** Inside of quotes \" is a quote and \\ a backslash, as Spark writes them. */
  readonly hasEscapes?: boolean;
}

/** See the file comment. Takes the record line by line. */
export class CsvRecord {
  readonly fields: string[] = [];
  /** The last field goes on in the next line. */
  isOpen = false;
  /** What RFC 4180 does not allow; "" = nothing. */
  problem = "";
  readonly #style: CsvStyle;
  #text = "";

  constructor(style: CsvStyle) {
    this.#style = style;
  }

  /** Characters of the field that goes on. */
  get openLength(): number {
    return this.#text.length;
  }

  take(read: string): void {
    if (this.isOpen) this.#text += this.#style.lineEnd;
    const line = read.endsWith("\r") ? read.slice(0, -1) : read;
    let at = this.isOpen ? this.#quoted(line, 0) : this.#field(line, 0);
    // A separator stands here: there is another field, if only an empty one.
    while (at < line.length) at = this.#field(line, this.#begin(line, at + 1));
    // A carriage return ends a record, but inside of a field it is text like any other.
    if (this.isOpen) this.#text += read.slice(line.length);
  }

  #begin(line: string, from: number): number {
    let at = from;
    if (this.#style.skipsBlanks) { while (line[at] === " ") at++; }
    return at;
  }

  /** @returns Where the field ends: at a separator, or at the end of the line */
  #field(line: string, from: number): number {
    if (line[from] === '"') {
      this.#text = "";
      return this.#quoted(line, from + 1);
    }
    const end = this.#fieldEnd(line, from);
    const text = line.slice(from, end);
    if (text.includes('"')) {
      this.problem ||= `Unexpected quote inside ${JSON.stringify(text)}: a field that contains ` +
        'quotes must be quoted, with "" for each quote';
    }
    this.fields.push(text);
    return end;
  }

  /** The same behind an opening quote. */
  #quoted(line: string, from: number): number {
    for (let at = from;;) {
      const quote = line.indexOf('"', at);
      const slash = this.#style.hasEscapes === true ? line.indexOf("\\", at) : -1;
      if (slash >= 0 && (quote < 0 || slash < quote)) {
        const isEscape = line[slash + 1] === '"' || line[slash + 1] === "\\";
        this.#text += line.slice(at, slash) + line[isEscape ? slash + 1 : slash]!;
        at = slash + (isEscape ? 2 : 1);
        continue;
      }
      this.isOpen = quote < 0;
      this.#text += line.slice(at, this.isOpen ? line.length : quote);
      if (this.isOpen) return line.length;
      if (line[quote + 1] !== '"') {
        const end = this.#fieldEnd(line, quote + 1);
        if (line.slice(quote + 1, end).trim() !== "") {
          this.problem ||=
            `Unexpected ${JSON.stringify(line.slice(quote + 1, end))} after a field's closing ` +
            "quote";
        }
        this.fields.push(this.#text);
        return end;
      }
      this.#text += '"';
      at = quote + 2;
    }
  }

  #fieldEnd(line: string, from: number): number {
    const end = line.indexOf(this.#style.separator, from);
    return end < 0 ? line.length : end;
  }
}
