// Recognizes the directories of Delta Lake, Hudi and Iceberg tables. They keep the data files of earlier versions, and only
// their metadata says which are current, so reading all files would restore deleted rows and old values.

const FORMATS = [
  { name: "a Delta Lake", spark: "delta", directory: "_delta_log", file: /./ },
  { name: "a Hudi", spark: "hudi", directory: ".hoodie", file: /./ },
  { name: "an Iceberg", spark: "iceberg", directory: "metadata", file: /\.metadata\.json(\.gz)?$/ },
] as const;

/** The subdirectories of a table that hold its metadata. */
export const LAKE_DIRECTORIES: readonly string[] = FORMATS.map(({ directory }) => directory);

/** @param path A file in or near the input. @throws {Error} If it is the metadata of such a table */
export function refuseLakeTable(path: string): void {
  const parts = path.split("/");
  const format = FORMATS.find(({ directory, file }) =>
    parts.at(-2) === directory && file.test(parts.at(-1)!)
  );
  if (format === undefined) return;
  throw new Error(
    `"${parts.slice(0, -2).join("/")}" is ${format.name} table, whose files also hold deleted ` +
      "rows and old values: write its current rows as Parquet first, in Spark with " +
      `spark.read.format("${format.spark}").load(INPUT).write.parquet(OUTPUT)`,
  );
}
