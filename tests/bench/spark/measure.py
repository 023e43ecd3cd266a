"""The Spark application of main.ts. It writes CPU times and peak memory to results.json."""

import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pegasus_spark
from pyspark.sql import DataFrame, SparkSession

PARTITIONS = 8
KINDS = ("java", "python", "deno")
spark = SparkSession.builder.getOrCreate()


def processes() -> dict[int, tuple[str, float, int]]:
    """Returns name, CPU seconds and resident MiB of the JVM and its descendants, but not ours."""
    stats = {}
    for entry in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError):
            head, _, tail = Path(f"/proc/{entry}/stat").read_text().rpartition(") ")
            stats[int(entry)] = (head.partition("(")[2], tail.split())
    family = [os.getppid()]
    for parent in family:
        family += [pid for pid, (_, fields) in stats.items() if int(fields[1]) == parent]
    ticks, page = os.sysconf("SC_CLK_TCK"), os.sysconf("SC_PAGE_SIZE")
    return {
        pid: (name, (int(fields[11]) + int(fields[12])) / ticks, int(fields[21]) * page >> 20)
        for pid, (name, fields) in stats.items()
        if pid in family and pid != os.getpid()
    }


def stored_rows(rows: int) -> DataFrame:
    return spark.range(0, rows, 1, 2).selectExpr(
        "concat('user', xxhash64(id)) hash_key",
        "'f1' sort_key",
        "rpad(concat(hex(xxhash64(id, 1)), hex(xxhash64(id, 2))), 100, id) value",
    )


def typed_rows(rows: int) -> DataFrame:
    return spark.range(0, rows, 1, 2).selectExpr(
        "xxhash64(id) id",
        "concat('user', id) name",
        "id / 7 score",
        "timestamp_micros(1700000000000000 + id * 1001) seen",
    )


def measure(work: Callable[[DataFrame], None], rows: int, is_typed: bool) -> dict[str, object]:
    """Samples the processes, because Spark does not collect the CPU time of its Python workers."""
    df = typed_rows(rows) if is_typed else stored_rows(rows)
    before, started = processes(), time.monotonic()
    seen: dict[int, tuple[str, float, int]] = {}
    with ThreadPoolExecutor() as pool:
        running = pool.submit(work, df)
        while not running.done():
            time.sleep(0.05)
            for pid, (name, cpu, mib) in processes().items():
                used = cpu - before.get(pid, ("", 0, 0))[1]
                seen[pid] = (name, used, max(mib, seen.get(pid, ("", 0, 0))[2]))
        running.result()
    result = {"method": work.__name__, "rows": rows, "seconds": round(time.monotonic() - started)}
    result["CPU s"] = round(sum(cpu for _, cpu, _ in seen.values()), 1)
    for kind in KINDS:
        own = [(cpu, mib) for name, cpu, mib in seen.values() if name.startswith(kind)]
        result[f"{kind} CPU s"] = round(sum(cpu for cpu, _ in own), 1)
        result[f"{kind} MiB"] = max((mib for _, mib in own), default=0)
    shutil.rmtree("objects/bulk")
    return result


def build_dataset(df: DataFrame, **options: str) -> None:
    pegasus_spark.build_dataset(
        df, "here/d", stores="stores.toml", partitions=PARTITIONS, **options
    )


def one_hash_key(df: DataFrame) -> None:
    build_dataset(df.selectExpr("sort_key hash_key", "hash_key sort_key", "value"))


def parquet_and_bulk_make(df: DataFrame, *more: str) -> None:
    df.write.parquet("rows", mode="overwrite")
    flags = ["--stores=stores.toml", "--input=./rows", "--output=here/bulk/d", "--workers=2", *more]
    subprocess.run(["./pegasus", "bulk", "make", *flags, f"--partitions={PARTITIONS}"], check=True)


def layout_columns(df: DataFrame) -> None:
    build_dataset(df, key="id")


def layout_json(df: DataFrame) -> None:
    build_dataset(df, key="id", layout="json")


def parquet_and_bulk_make_with_key(df: DataFrame) -> None:
    parquet_and_bulk_make(df, "--key=id")


typed = "--typed" in sys.argv
sizes = [int(size) for size in sys.argv[1:] if size != "--typed"]
methods: list[Callable[[DataFrame], None]] = [parquet_and_bulk_make, build_dataset]
if typed:
    methods = [parquet_and_bulk_make_with_key, layout_columns, layout_json]
for warm_up in methods[:2]:
    measure(warm_up, min(100_000, *sizes), typed)
results = [measure(method, size, typed) for size in sizes for method in methods]
if not typed:
    results.append(measure(one_hash_key, max(sizes), typed))
Path("results.json").write_text(json.dumps(results))
