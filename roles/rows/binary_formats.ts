// Recognizes binary files that would otherwise be taken for CSV, so that the error names the format and the remedy.

function convert(name: string, format: string): string {
  return `The file is ${name}, which is not supported: convert it to Parquet, in Spark with ` +
    `spark.read.format("${format}").load(INPUT).write.parquet(OUTPUT)`;
}

/** @param begin The first bytes of a file. @throws {Error} If they belong to a known binary format */
export function refuseBinaryFormat(begin: Uint8Array): void {
  const head = begin.subarray(0, 64);
  const startsWith = (magic: string): boolean => String.fromCharCode(...head).startsWith(magic);
  if (startsWith("PK\x03\x04") || startsWith("\xd0\xcf\x11\xe0")) {
    throw new Error("The file is a spreadsheet workbook or another archive: save it as CSV");
  }
  if (startsWith("PAR1")) {
    throw new Error(
      "The input is Parquet, which cannot be read from a pipe: name the file instead",
    );
  }
  // A CSV header may start with the same letters, but has no control characters.
  if (startsWith("ORC") && head.some((byte) => byte < 9)) throw new Error(convert("ORC", "orc"));
  if (startsWith("Obj\x01")) throw new Error(convert("Avro", "avro"));
  if (isHadoopBlock(head)) {
    throw new Error(
      "The file appears to be text in Hadoop's LZ4 or Snappy format, which is not supported: " +
        'write it with compression="gzip", or as Parquet',
    );
  }
}

/** The format has no magic number. It starts with two big-endian lengths of about 256 KiB at most, and then nonzero data. */
function isHadoopBlock(head: Uint8Array): boolean {
  return head.length > 8 && head[8] !== 0 &&
    [0, 4].every((at) => head[at] === 0 && head[at + 1]! <= 4);
}
