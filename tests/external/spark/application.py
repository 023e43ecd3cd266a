"""The Spark application of spark_test.ts. It writes the outcome of each check to results.json."""

import json
import re
import subprocess
import sys
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import TestCase
from unittest.mock import patch

import pegasus_spark
import pyarrow.parquet as pq
from pyspark.sql import DataFrame, SparkSession

META, MANUAL = sys.argv[1:]
HERE = Path.cwd()
STORES = str(HERE / "stores.toml")
PASSWORD = HERE / "security/admin.password"
LOGIN = {"meta": META, "user": "admin", "password_file": str(PASSWORD), "tls_ca": "ca.pem"}

spark = SparkSession.builder.getOrCreate()
pegasus_spark.register(spark)
equal, raises = TestCase().assertEqual, TestCase().assertRaisesRegex
results: list[tuple[str, str]] = []


def check(body: Callable[[], None]) -> None:
    failure = ""
    try:
        body()
    except Exception:
        failure = traceback.format_exc()[:6000]
    results.append((body.__name__.replace("_", " "), failure))
    Path("results.json").write_text(json.dumps(results))


def pegasus(*args: str) -> str:
    done = subprocess.run([HERE / "pegasus", *args], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def shell(commands: str) -> str:
    login = ["--user=admin", f"--password-file={PASSWORD}", "--tls-ca=security/ca.pem"]
    return pegasus("shell", f"--meta={META}", *login, "--timeout=60000", "-e", commands)


def read(table: str, schema: Any = None, **options: Any) -> DataFrame:
    return spark.read.load(format="pegasus", schema=schema, **{**LOGIN, **options}, table=table)


def save(rows: DataFrame, table: str, **options: Any) -> None:
    rows.write.format("pegasus").mode("append").save(**LOGIN, table=table, **options)


def jobs() -> int:
    return len(spark.sparkContext.statusTracker().getJobIdsForGroup())


@check
def wrong_requests_fail_before_a_job_starts() -> None:
    good = spark.sql("SELECT 'h' hash_key, 'v' value")
    variant = spark.sql("SELECT 1 id, array(parse_json('1')) value")
    with raises(Exception, 'Unknown option "hashkye"'):
        read("users", hashkye="h")
    with raises(Exception, 'Cannot find the executable "absent"'):
        read("users", executable="absent")
    with raises(Exception, "PegasusError: .*password"):
        read("users", user="nobody")
    with raises(Exception, 'Column "value" has the type variant'):
        save(variant, "users", key="id")
    with raises(Exception, '"overwrite" is not supported'):
        good.write.format("pegasus").options(**LOGIN).mode("overwrite").save(table="users")
    with raises(pegasus_spark.PegasusError, '"partitions" is required'):
        pegasus_spark.build_dataset(good, "here/none", stores=STORES)
    with (
        patch.object(spark.conf, "get", {"spark.executor.pyspark.memory": "2g"}.get),
        raises(pegasus_spark.PegasusError, "2048 MiB.*spark.executor.pyspark.memory"),
    ):
        pegasus_spark.build_dataset(good, "here/none", stores=STORES, partitions=1)
    equal(jobs(), 0)


@check
def the_examples_of_the_manual_work() -> None:
    page = Path(MANUAL).read_text()
    for old, new in {
        ".onebox/": "",
        '"meta": "127.0.0.1:34601"': "**LOGIN",
        "meta '127.0.0.1:34601'": ", ".join(f"{k} '{v}'" for k, v in LOGIN.items()),
        '"meta": "127.0.0.1:35601", "table": "users"': '**LOGIN, "table": "west"',
        '"store": "local"': '"store": "local", "cluster": "test"',
        "partitions=4": "partitions=2",
    }.items():
        assert old in page, old
        page = page.replace(old, new)
    examples = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    load, backup, compare, some, write, sql, stream, build, redis, _login = examples
    printed: list[object] = []
    scope: dict[str, Any] = {"LOGIN": LOGIN, "print": lambda first, *_: printed.append(first)}

    def run(*examples: str) -> list[object]:
        printed.clear()
        for example in examples:
            exec(example, scope)
        return printed

    def hours_left() -> object:
        [row] = read("users", hash_key=b"7").collect()
        return round((row.expire_ts - row.write_ts).total_seconds() / 3600)

    shell("create users -p 2 -r 1; create redis -p 1 -r 1 -e redis.types=all")
    equal(run(load), [2000])
    shell("use users; set 10000 '' {} 9000; backup_app users -b local")
    equal(run(backup, build), [10_000, 10_000])
    shell(
        "create west -p 2 -r 1; bulk_load start west local/monday --wait;"
        "use west; del 1 ''; set 2 '' x; set extra '' 1"
    )
    equal(run(compare, some, sql, redis), [4, 2, "Ada", "user7"])
    equal([scope[name].rdd.getNumPartitions() for name in ("live", "some")], [2, 2])
    equal(read("users", hash_key=7).rdd.getNumPartitions(), 1)
    equal(read("users", hash_key="[7,8]").count(), 0)
    with raises(Exception, "is ambiguous: use hash_keys"):
        read("users", hash_key="[7, 8]").count()
    with raises(Exception, "The write has no options.*TEMPORARY VIEW"):
        spark.sql("CREATE TABLE copy USING pegasus AS SELECT * FROM names")
    run(write)
    equal(hours_left(), 24)
    run(stream)
    equal(hours_left(), 1)

    source = [f"--stores={STORES}", "--store=local", "--cluster=test"]
    pegasus("backup", "export", "export", *source, "--format=parquet")
    exported = pq.read_table("export/users", partitioning=None).sort_by("hash_key")
    converted = pq.read_table("rows.parquet").sort_by("hash_key")
    assert converted.cast(exported.schema).equals(exported)


@check
def bytes_and_timestamps_survive_and_a_filter_affects_only_its_query() -> None:
    shell("create exact -p 1 -r 1")
    rows = spark.sql(
        """VALUES (X'FF00', 'é', binary(repeat('v', 900000)), timestamp_seconds(4000000000)),
                  (X'61', '', X'', NULL) AS (hash_key, sort_key, value, expire_ts)"""
    )
    save(rows.coalesce(1), "exact")
    table = read("exact")
    equal(len(table.where("hash_key = 'a'").collect()), 1)
    found = table.selectExpr("hash_key", "string(sort_key)", "value", "expire_ts").collect()
    assert sorted(found) == sorted(rows.collect())
    equal(read("exact", hash_keys=[]).collect(), [])
    equal(read("exact", hash_keys=[b"\xff\0", "a", 1], meta=[META]).count(), 2)


@check
def typed_columns_survive_and_are_stored_as_import_stores_them() -> None:
    shell("create cells -p 1 -r 1; create json -p 1 -r 1; create imported -p 1 -r 1")
    one = spark.sql(
        """SELECT 9007199254740993 id, '\ufeffé' text, X'FF00' bytes, true flag, -128Y tiny,
            -9223372036854775808 big, 0.1F single, 1e300 wide,
            -12345678901234567890.123456789012345678 exact, date'1969-12-31' day,
            timestamp'9999-12-31 23:59:59.999999Z' time, timestamp_ntz'0001-01-01 00:00:01' local,
            array(1L, NULL, 4611686018427387905) list, array(array(), array('a')) lists,
            map('k', array(X'01'), '', NULL) pairs,
            named_struct('at', timestamp'2026-01-01 00:00:00.000001Z', '1', 1.50, 'no', false) nest
        """
    )
    rows = one.unionByName(spark.sql("SELECT 1L id"), allowMissingColumns=True).coalesce(1)

    def as_text(frame: DataFrame) -> list[str]:
        return sorted(row[0] for row in frame.selectExpr("to_json(struct(*))").collect())

    for table, layout in (("cells", "columns"), ("json", "json")):
        save(rows, table, key="id", layout=layout)
        equal(as_text(read(table, rows.schema, key="id", layout=layout)), as_text(rows))
    one.select(one.columns[:-4]).write.parquet(str(HERE / "scalars"))
    shell("use imported; import scalars --key id; export i.jsonl; use cells; export c.jsonl")
    imported, cells = (set(Path(name).read_text().splitlines()) for name in ("i.jsonl", "c.jsonl"))
    equal((len(imported), imported - cells), (11, set()))


@check
def a_failed_build_names_the_row_and_publishes_nothing() -> None:
    rows = spark.range(0, 100_000, 1, 1).selectExpr("id hash_key", "nullif(id, 7) value")
    with raises(Exception, r'Row \("7", ""\): Column "value" is null'):
        pegasus_spark.build_dataset(rows, "here/failed", stores=STORES, partitions=1)
    assert not Path("objects/bulk/failed").exists()


@check
def a_skewed_build_survives_the_loss_of_an_executor() -> None:
    rows = spark.range(0, 60_000, 1, 2).selectExpr(
        "if(id % 10 = 0, string(id % 40000), 'hot') hash_key",
        "id % 40000 sort_key",
        "lpad(id, 300, '0') value",
        "timestamp_seconds(id) version",
    )
    dataset = pegasus_spark.build_dataset(
        rows,
        "here/killed",
        stores=STORES,
        partitions=2,
        duplicates="newest",
        sort_memory="1MiB",
        executable=HERE / "faulty.sh",
    )
    assert Path("killed").exists(), "No executor was killed"
    equal(dataset.rows, 40_000)
    files = Path("objects/bulk/killed").glob("*/*.ldb")
    equal(sum(file.stat().st_size for file in files), dataset.bytes)
    shell("create big -p 4 -r 1; bulk_load start big here/killed --wait; use big; export b.parquet")
    loaded = {int(r["value"]): int(r["sort_key"]) for r in pq.read_table("b.parquet").to_pylist()}
    assert loaded == {i: i % 40_000 for i in range(20_000, 60_000)}


@check
def lz4_pages_of_several_blocks_are_imported() -> None:
    rows = spark.range(0, 20_000, 1, 1).selectExpr(
        "id hash_key", "repeat(sha1(string(id)), if(id = 5, 20000, 2)) value"
    )
    rows.write.parquet(str(HERE / "lz4"), compression="lz4")
    shell("create lz4 -p 1 -r 1; use lz4; import lz4; export l.parquet --text")
    found = pq.read_table("l.parquet")["value"].to_pylist()
    assert sorted(found) == sorted(row.value for row in rows.collect())


spark.stop()


@check
def the_plans_and_logs_have_no_secret() -> None:
    files = [*Path("spark-home/work").rglob("std*"), *Path("spark-home").glob("eventlog*/events*")]
    text = "".join(file.read_text(errors="replace") for file in files)
    for expected in ("physicalPlanDescription", "Starting executor ID 1", "ExecutorLostFailure"):
        assert expected in text, expected
    for secret in (PASSWORD, Path("s3.key")):
        assert secret.read_text().split()[-1] not in text
