// Runs PySpark programs for tests and benchmarks, on the loopback address only.

import { MAIN } from "./program.ts";
import { PROGRAMS } from "./requirements.ts";

const PREFIX = PROGRAMS.spark.prefix;

/** Runs a program of the Spark environment in `dir`, and returns its output. @throws {Error} If it fails */
export async function runInSpark(dir, program, args) {
  const { success, stdout, stderr } = await new Deno.Command(`${PREFIX}/bin/${program}`, {
    args,
    cwd: dir,
    env: {
      JAVA_HOME: `${PREFIX}/lib/jvm`,
      PYSPARK_PYTHON: `${PREFIX}/bin/python`,
      SPARK_HOME: `${dir}/spark-home`,
      SPARK_SCALA_VERSION: "2.13",
      SPARK_LOCAL_IP: "127.0.0.1",
      SPARK_LOCAL_HOSTNAME: "127.0.0.1",
      SPARK_LOCAL_DIRS: `${dir}/scratch`,
    },
  }).output();
  const [out, log] = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes));
  if (!success) throw new Error(`${program} failed in ${dir}:\n${log.slice(-4000)}\n${out}`);
  return { out, log };
}

/** Puts the command `pegasus`, its adapter and a Spark home with these settings into `dir`. Executors log to that home. */
export function prepareSpark(dir, settings) {
  const home = `${dir}/spark-home`;
  Deno.mkdirSync(`${home}/conf`, { recursive: true });
  Deno.mkdirSync(`${dir}/scratch`);
  for (const name of ["bin", "jars", "python"]) {
    Deno.symlinkSync(`${PREFIX}/lib/python3.12/site-packages/pyspark/${name}`, `${home}/${name}`);
  }
  const all = { "spark.ui.enabled": false, "spark.ui.showConsoleProgress": false, ...settings };
  Deno.writeTextFileSync(
    `${home}/conf/spark-defaults.conf`,
    Object.entries(all).map((pair) => `${pair.join(" ")}\n`).join(""),
  );
  const launcher = `#!/bin/sh\nexec '${Deno.execPath()}' run -q -A '${MAIN}' "$@"\n`;
  Deno.writeTextFileSync(`${dir}/pegasus`, launcher, { mode: 0o755 });
  const { stdout } = new Deno.Command(`${dir}/pegasus`, {
    args: ["spark", "adapter"],
    stderr: "inherit",
  }).outputSync();
  Deno.writeFileSync(`${dir}/pegasus_spark.py`, stdout);
}
