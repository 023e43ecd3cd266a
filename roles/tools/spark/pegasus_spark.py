"""The pegasus data source for PySpark 4.1. The manual is docs/develop/spark.md.

This module only moves Arrow batches between Spark and `pegasus spark task`, which checks options
and columns and implements hashing, file formats, repositories and security.
"""

import json
import os
import selectors
import shutil
import struct
import subprocess
import sys
import tempfile
from collections.abc import Generator, Iterable, Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass
from itertools import chain
from typing import Any

import pyarrow as pa
from pyspark import SparkFiles, TaskContext, cloudpickle
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.datasource import (
    DataSource,
    DataSourceArrowWriter,
    DataSourceReader,
    InputPartition,
    WriterCommitMessage,
)
from pyspark.sql.types import BinaryType, StringType, StructField, StructType, TimestampType

__all__ = ["Dataset", "PegasusDataSource", "PegasusError", "build_dataset", "register"]

_PROTOCOL = 1
_FRAME_BYTES = 2 * 1024 * 1024
_PIPE_BYTES = 64 * 1024
_BYTE_COLUMNS = ("hash_key", "sort_key", "value")
_TIME_COLUMNS = ("expire_ts", "write_ts")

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
    spark.dataSource.register(PegasusDataSource)


def build_dataset(df: DataFrame, dataset: str, **options: object) -> Dataset:
    """Builds the bulk-load dataset "REPOSITORY/NAME" on the executors.

    The options `stores` and `partitions` are required.
    """
    client = _Client({**options, "dataset": dataset})
    job = client.call("begin", schema=_columns(df.schema))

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

    @classmethod
    def name(cls) -> str:
        return "pegasus"

    def schema(self) -> StructType:
        # Planning here makes load() report errors, and ties the DataFrame to one backup.
        self._slices = _Client(self.options).call("plan_read")
        return _read_schema()

    def reader(self, schema: StructType) -> DataSourceReader:
        if _columns(schema) != _columns(_read_schema()):
            raise PegasusError(
                f"The schema is always {_read_schema().simpleString()}: "
                "select or cast columns after load()"
            )
        client = _Client(self.options)
        return _Reader(client, client.call("plan_read") if self._slices is None else self._slices)

    def writer(self, schema: StructType, overwrite: bool) -> DataSourceArrowWriter:
        if overwrite:
            raise PegasusError(
                'The mode "overwrite" is not supported: use mode("append"), or replace all rows '
                'with build_dataset and "bulk_load start --replace"'
            )
        client = _Client(self.options)
        return _Writer(client, client.call("plan_write", schema=_columns(schema)))


@dataclass
class _Reader(DataSourceReader):
    # Do not add pushFilters. Spark 4.1 reuses the partitions of a filtered query for other
    # queries on the same DataFrame, which then silently lose rows.

    client: "_Client"
    slices: list[object]

    def partitions(self) -> list[InputPartition]:
        return [InputPartition(one) for one in self.slices]

    def read(self, partition: InputPartition | None) -> Iterator[pa.RecordBatch]:
        if partition is None:
            return
        schema = pa.schema(
            [(name, pa.binary()) for name in _BYTE_COLUMNS]
            + [(name, pa.timestamp("us", "UTC")) for name in _TIME_COLUMNS]
        )
        with closing(self.client.stream("read", slice=partition.value)) as batches:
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


class _Client:
    """Starts a process of the executable for each step of a job."""

    def __init__(self, options: Mapping[str, object]) -> None:
        self.options = {k.lower(): str(v) for k, v in options.items() if v is not None}
        self.executable = self.options.pop("executable", "pegasus")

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
        self, step: str, batches: Iterable[pa.RecordBatch], fields: Mapping[str, object]
    ) -> Generator[bytes, None, None]:
        files = SparkFiles.getRootDirectory()
        program = shutil.which(os.path.join(files, self.executable)) or shutil.which(
            self.executable
        )
        if program is None:
            raise PegasusError(
                f'Cannot find the executable "{self.executable}" on {os.uname().nodename}: install '
                'it on PATH, ship it with --files, or set the option "executable"'
            )
        scratch = os.environ.get("SPARK_LOCAL_DIRS", "").split(",")
        with (
            tempfile.TemporaryDirectory(
                prefix="pegasus-task-", dir=scratch[os.getpid() % len(scratch)] or None
            ) as work,
            tempfile.TemporaryFile() as errors,
            subprocess.Popen(
                [program, "spark", "task"],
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
            if code != 0:
                errors.seek(0)
                message = errors.read().decode(errors="replace").strip()
                cause = f"was killed by signal {-code}" if code < 0 else f"exited with code {code}"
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
        texts = (pa.string(), pa.large_string())
        schema = pa.schema(f.with_type(pa.binary()) if f.type in texts else f for f in batch.schema)
        sink = pa.BufferOutputStream()
        with pa.ipc.new_stream(sink, schema) as writer:
            writer.write_batch(batch.cast(schema))
        yield sink.getvalue().to_pybytes()


def _unless_empty(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch] | None:
    """Returns None if there are no rows, so that an empty task starts no process."""
    filled = (batch for batch in batches if batch.num_rows > 0)
    first = next(filled, None)
    return None if first is None else chain([first], filled)


def _columns(schema: StructType) -> list[tuple[str, str]]:
    return [
        (f.name, "string" if isinstance(f.dataType, StringType) else f.dataType.simpleString())
        for f in schema
    ]


def _read_schema() -> StructType:
    return StructType(
        [StructField(name, BinaryType(), nullable=False) for name in _BYTE_COLUMNS]
        + [StructField(name, TimestampType()) for name in _TIME_COLUMNS]
    )
