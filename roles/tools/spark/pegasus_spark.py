"""The pegasus data source for PySpark 4.1. The manual is docs/develop/spark.md.

This module only moves Arrow batches between Spark and `pegasus spark task`, which checks options
and columns and implements hashing, file formats, repositories and security.
"""

import ast
import base64
import json
import os
import re
import resource
import selectors
import shutil
import struct
import subprocess
import sys
import tempfile
from collections.abc import Generator, Iterable, Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass
from itertools import chain
from typing import Any
from urllib.parse import parse_qsl, urlencode

import pyarrow as pa
from pyspark import TaskContext, cloudpickle
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.datasource import (
    DataSource,
    DataSourceArrowWriter,
    DataSourceReader,
    DataSourceStreamArrowWriter,
    DataSourceStreamReader,
    InputPartition,
    WriterCommitMessage,
)
from pyspark.sql.pandas.types import to_arrow_schema
from pyspark.sql.types import StructType

__all__ = ["Dataset", "PegasusDataSource", "PegasusError", "build_dataset", "register"]

_PROTOCOL = 2
_FRAME_BYTES = 2 * 1024 * 1024
_PIPE_BYTES = 64 * 1024
_ROW_SCHEMA = (
    "hash_key binary NOT NULL, sort_key binary NOT NULL, value binary NOT NULL, "
    "expire_ts timestamp, write_ts timestamp"
)
_SAVED_OPTIONS = "pegasus options: "
_ADDRESS_SPACE = 64 << 30
_IN_YARN = "CONTAINER_ID"
_MEMORY_SETTING = "spark.executor.pyspark.memory"

# Spark then sends this module's code with each job, so executors need no copy of the file.
cloudpickle.register_pickle_by_value(sys.modules[__name__])  # type: ignore[no-untyped-call]


class PegasusError(Exception):
    """The pegasus executable rejected a request, or could not complete it."""


@dataclass(frozen=True)
class Dataset:
    """A committed dataset. `name` is the argument for `bulk_load start`."""

    name: str
    partitions: int
    rows: int
    bytes: int


def register(spark: SparkSession) -> None:
    """Makes `format("pegasus")` available in a session."""

    class Registered(PegasusDataSource):
        # Spark plans in a worker that cannot see the session's settings.
        _memory_limit = _worker_memory(spark)

    spark.dataSource.register(Registered)


def build_dataset(df: DataFrame, dataset: str, **options: object) -> Dataset:
    """Builds the bulk-load dataset "REPOSITORY/NAME" on the executors.

    The options `stores` and `partitions` are required.
    """
    client = _Client({**options, "dataset": dataset})
    job = client.plan("begin", _worker_memory(df.sparkSession), schema=_columns(df.schema))

    def route(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        context = TaskContext.get()
        assert context is not None
        if rows := _unless_empty(batches):
            yield from client.stream("route", rows, job=job, source=context.partitionId())

    def build(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        if blocks := _unless_empty(batches):
            parts = client.call("build", blocks, job=job)
            yield pa.record_batch({"part": [json.dumps(part) for part in parts]})

    try:
        # Spark returns the result of exactly one attempt of each task.
        results = (
            df.mapInArrow(route, "partition int, block binary")
            .repartitionById(job["partitions"], "partition")
            .mapInArrow(build, "part string")
            .collect()
        )
    except BaseException:
        try:
            client.call("abort")
        except PegasusError as error:
            print(f'Cannot remove the incomplete dataset "{dataset}": {error}', file=sys.stderr)
        raise
    # A commit that fails may still take effect, so its files are not removed.
    done = client.call("commit", job=job, parts=[json.loads(row.part) for row in results])
    return Dataset(dataset, job["partitions"], done["rows"], done["bytes"])


class PegasusDataSource(DataSource):
    """Reads backups and live tables, and writes to live tables."""

    _slices: list[object] | None = None
    _memory_limit = 0

    @classmethod
    def name(cls) -> str:
        return "pegasus"

    def schema(self) -> str:
        options = dict(self.options)
        is_in_catalog = "provider" in options
        if is_in_catalog:  # Spark adds the table's properties, and repeats each option.
            options = {k[7:]: v for k, v in options.items() if k.startswith("option.")}
        if "schema" not in options:
            # Planning here makes load() report errors, and ties the DataFrame to one backup.
            self._slices = _Client(options).plan("plan_read", self._memory_limit)
        columns = options.get("schema", _ROW_SCHEMA)
        # Spark passes a catalog table's options only to CREATE TABLE, but keeps column comments.
        comment = f" COMMENT '{_SAVED_OPTIONS}{urlencode(options)}'" if is_in_catalog else ""
        return columns + comment

    def reader(self, schema: StructType) -> DataSourceReader:
        options = dict(self.options)
        comment = str(schema[-1].metadata.get("comment"))
        if "table" not in options and comment.startswith(_SAVED_OPTIONS):
            options = {**dict(parse_qsl(comment.removeprefix(_SAVED_OPTIONS))), **options}
        if not options:
            raise PegasusError(
                "The read has no options. Spark drops those of a table that is created with a "
                'column list: move it to the option "schema", or use CREATE TEMPORARY VIEW'
            )
        client, slices = _Client(options), self._slices
        if slices is None:
            slices = client.plan("plan_read", self._memory_limit, schema=_columns(schema))
        return _Reader(client, schema, slices)

    def streamReader(self, schema: StructType) -> DataSourceStreamReader:
        raise PegasusError(
            'readStream is not supported: export the change feed with the shell command "changes"'
        )

    def writer(self, schema: StructType, overwrite: bool) -> DataSourceArrowWriter:
        # Saved options are not used: CREATE TABLE AS SELECT would write to the table it reads.
        if not self.options:
            raise PegasusError(
                "The write has no options. Spark drops those of a table in its catalog: insert "
                "into a view made with CREATE TEMPORARY VIEW ... USING pegasus OPTIONS (...)"
            )
        if overwrite:
            raise PegasusError(
                'The mode "overwrite" is not supported: use mode("append") or INSERT INTO, or '
                'replace all rows with build_dataset and "bulk_load start --replace"'
            )
        client = _Client(self.options)
        job = client.plan("plan_write", self._memory_limit, schema=_columns(schema))
        return _Writer(client, job)

    def streamWriter(self, schema: StructType, overwrite: bool) -> DataSourceStreamArrowWriter:
        if overwrite:
            raise PegasusError(
                'The output mode "complete" is not supported: use "append", or call '
                'write.format("pegasus") in foreachBatch'
            )
        client = _Client(self.options)
        job = client.plan("plan_write", self._memory_limit, schema=_columns(schema), isStream=True)
        return _StreamWriter(_Writer(client, job))


@dataclass
class _Reader(DataSourceReader):
    # Do not add pushFilters. Spark 4.1 reuses the partitions of a filtered query for other
    # queries on the same DataFrame, which then silently lose rows.

    client: "_Client"
    schema: StructType
    slices: list[object]

    def partitions(self) -> list[InputPartition]:
        return [InputPartition(one) for one in self.slices]

    def read(self, partition: InputPartition | None) -> Iterator[pa.RecordBatch]:
        if partition is None:
            return
        schema = to_arrow_schema(self.schema.toNullable())
        fields = {"schema": _columns(self.schema), "slice": partition.value}
        with closing(self.client.stream("read", (), **fields)) as batches:
            for batch in batches:
                yield batch.cast(schema)


@dataclass
class _Writer(DataSourceArrowWriter):
    client: "_Client"
    job: object

    def write(self, iterator: Iterator[pa.RecordBatch]) -> WriterCommitMessage:
        if rows := _unless_empty(iterator):
            self.client.call("write", rows, job=self.job)
        return WriterCommitMessage()


@dataclass
class _StreamWriter(DataSourceStreamArrowWriter):
    writer: _Writer

    def write(self, iterator: Iterator[pa.RecordBatch]) -> WriterCommitMessage:
        return self.writer.write(iterator)


class _Client:
    """Starts a process of the executable for each step of a job."""

    def __init__(self, options: Mapping[str, object]) -> None:
        self.options = _plain_options(options)
        self.executable = self.options.pop("executable", "pegasus")
        self.options.pop("schema", None)

    def plan(self, step: str, memory_limit: int, **fields: object) -> Any:
        """Runs a step on the driver, with the address space that executors will have."""
        *_, result = self._run(step, (), fields, memory_limit)
        return json.loads(result)

    def call(self, step: str, batches: Iterable[pa.RecordBatch] = (), **fields: object) -> Any:
        """Returns the result of a step that has no output batches."""
        *_, result = self._run(step, batches, fields)
        return json.loads(result)

    def stream(
        self, step: str, batches: Iterable[pa.RecordBatch] = (), **fields: object
    ) -> Generator[pa.RecordBatch, None, None]:
        """Yields the output batches of a step."""
        with closing(self._run(step, batches, fields)) as frames:
            while frame := next(frames):
                yield from pa.ipc.open_stream(frame)
            list(frames)  # Waits for the exit code.

    def _run(
        self,
        step: str,
        batches: Iterable[pa.RecordBatch],
        fields: Mapping[str, object],
        memory_limit: int = 0,
    ) -> Generator[bytes, None, None]:
        files = _shipped_files()
        # YARN ships files to the driver's working directory. The empty directory stands for PATH.
        places = (files, os.getcwd(), "") if _IN_YARN in os.environ else (files, "", os.getcwd())
        found = (shutil.which(os.path.join(place, self.executable)) for place in places)
        program = next(filter(None, found), None)
        if program is None:
            raise PegasusError(
                f'Cannot find the executable "{self.executable}" on {os.uname().nodename}: install '
                'it on PATH, ship it with --files, or set the option "executable"'
            )
        command = [program, "spark", "task"]
        if memory_limit:
            command = ["sh", "-c", f'ulimit -v {memory_limit >> 10}; exec "$@"', "sh", *command]
        scratch = os.environ.get("SPARK_LOCAL_DIRS", "").split(",")
        with (
            tempfile.TemporaryDirectory(
                prefix="pegasus-task-", dir=scratch[os.getpid() % len(scratch)] or None
            ) as work,
            tempfile.TemporaryFile() as errors,
            subprocess.Popen(
                command,
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
            ) as process,
        ):
            request = {"protocol": _PROTOCOL, "step": step, "options": self.options, **fields}
            head = json.dumps({**request, "filesDir": files, "workDir": work}).encode()
            try:
                yield from _exchange(process, chain([head], _encode(batches), [b""]))
                code = process.wait()
            finally:
                process.kill()
                errors.seek(0)
                message = errors.read().decode(errors="replace").strip()
            if code != 0:
                cause = f"was killed by signal {-code}" if code < 0 else f"exited with code {code}"
                limit = memory_limit or resource.getrlimit(resource.RLIMIT_AS)[0]
                if code != 1 and 0 < limit < _ADDRESS_SPACE:
                    raise PegasusError(
                        f'"{program}" {cause}, because its address space is limited to '
                        f"{limit >> 20} MiB. It reserves far more than it uses: unset "
                        f"{_MEMORY_SETTING}, and raise spark.executor.memoryOverhead instead"
                    )
                raise PegasusError(message or f'"{program}" {cause}')


def _exchange(process: "subprocess.Popen[bytes]", frames: Iterable[bytes]) -> Iterator[bytes]:
    """Sends frames and yields the process's frames, without blocking on either pipe."""
    assert process.stdin is not None and process.stdout is not None
    stdin, stdout = process.stdin.fileno(), process.stdout.fileno()
    os.set_blocking(stdin, False)
    outgoing = (struct.pack("<I", len(frame)) + frame for frame in frames)
    unsent = memoryview(b"")
    received = bytearray()
    with selectors.DefaultSelector() as selector:
        selector.register(stdin, selectors.EVENT_WRITE)
        selector.register(stdout, selectors.EVENT_READ)
        while True:
            ready = {key.fd for key, _ in selector.select()}
            if stdout in ready:
                chunk = os.read(stdout, _PIPE_BYTES)
                if not chunk:
                    return
                received += chunk
                while len(received) >= (end := 4 + int.from_bytes(received[:4], "little")):
                    yield bytes(received[4:end])
                    del received[:end]
            elif unsent := unsent or memoryview(next(outgoing, b"")):
                try:
                    unsent = unsent[os.write(stdin, unsent) :]
                except BrokenPipeError:
                    selector.unregister(stdin)  # The exit code and stderr have the reason.
            else:
                selector.unregister(stdin)


def _encode(batches: Iterable[pa.RecordBatch]) -> Iterator[bytes]:
    """Yields IPC streams of bounded size, with text as bytes so that it is never decoded."""
    for batch in batches:
        if batch.nbytes > _FRAME_BYTES and batch.num_rows > 1:
            half = batch.num_rows // 2
            yield from _encode([batch.slice(0, half), batch.slice(half)])
            continue
        schema = pa.schema((field.name, _text_as_bytes(field.type)) for field in batch.schema)
        sink = pa.BufferOutputStream()
        with pa.ipc.new_stream(sink, schema) as writer:
            writer.write_batch(batch.cast(schema))
        yield sink.getvalue().to_pybytes()


def _text_as_bytes(kind: pa.DataType) -> pa.DataType:
    if pa.types.is_map(kind):
        return pa.map_(_text_as_bytes(kind.key_type), _text_as_bytes(kind.item_type))
    if pa.types.is_list(kind):
        return pa.list_(_text_as_bytes(kind.value_type))
    if pa.types.is_struct(kind):
        return pa.struct((field.name, _text_as_bytes(field.type)) for field in kind)
    return pa.binary() if kind in (pa.string(), pa.large_string()) else kind


def _unless_empty(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch] | None:
    """Returns None if there are no rows, so that an empty task starts no process."""
    filled = (batch for batch in batches if batch.num_rows > 0)
    first = next(filled, None)
    return None if first is None else chain([first], filled)


def _columns(schema: StructType) -> list[object]:
    return [(f["name"], f["type"], f["nullable"]) for f in schema.jsonValue()["fields"]]


def _shipped_files() -> str:
    """Returns the directory with the files of --files."""
    with suppress(ImportError, AssertionError):  # A Spark Connect client has no SparkContext.
        from pyspark import SparkFiles

        return SparkFiles.getRootDirectory()
    return os.getcwd()


def _worker_memory(spark: SparkSession) -> int:
    """Returns the bytes to which Spark limits the address space of a Python worker, or 0."""
    size = re.fullmatch(r"(\d+)([kmgt]?)b?", str(spark.conf.get(_MEMORY_SETTING, "0")).lower())
    cores = int(str(spark.conf.get("spark.executor.cores", "1")))
    return (int(size[1]) << 10 * " kmgt".index(size[2] or "m")) // cores if size else 0


def _plain_options(given: Mapping[str, object]) -> dict[str, str]:
    """Recovers bytes and lists, which Spark passes as the text of their Python literals."""
    options = {name.lower(): str(value) for name, value in given.items() if value is not None}
    for name, text in list(options.items()):
        plain = re.sub(r"[_-]", "", name)
        if plain not in ("meta", "key", "hashkey", "hashkeys") or not (items := _literals(text)):
            continue
        if plain in ("meta", "key"):
            options[name] = ",".join(map(str, items))
            continue
        if plain == "hashkey" and "hash_keys" in options:
            continue  # The executable refuses the combination.
        if plain == "hashkey" and ast.unparse(ast.parse(text)) != text and text[0] != "b":
            continue  # Python would print a collection differently, so this is one key.
        if plain == "hashkey" and "key" not in options:
            if text[0] != "b":
                raise ValueError(
                    f'"{name}" is ambiguous: use hash_keys={text} for several keys, '
                    f"or hash_keys={[text]} for the key with that text"
                )
            items.append(text)  # Stored bytes may look like a literal.
        options["hash_keys"] = json.dumps(
            [{"base64": base64.b64encode(k).decode()} if isinstance(k, bytes) else k for k in items]
        )
        if name != "hash_keys":
            del options[name]
    return options


def _literals(text: str) -> list[object]:
    """Returns the items of a Python collection or the bytes that `text` spells, if any."""

    def item(node: ast.expr) -> object:
        # A call, such as bytearray(b"k") or np.int64(1), stands for its argument.
        if isinstance(node, ast.Call) and len(node.args) == 1:
            node = node.args[0]
        value = ast.literal_eval(node)
        if not isinstance(value, str | bytes | int):
            raise ValueError(text)
        return value

    with suppress(ValueError):
        # JSON and Python differ in their escapes, and the executable reads JSON itself.
        if isinstance(json.loads(text), list) and '"' in text:
            return []
    if text.startswith(("[", "(", "{", "b'", 'b"', "bytearray(")):
        with suppress(SyntaxError, ValueError):
            node = ast.parse(text, mode="eval").body
            if isinstance(node, ast.List | ast.Tuple | ast.Set):
                return [item(element) for element in node.elts]
            return [item(node)]
    return []
