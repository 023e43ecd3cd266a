"""Materializes entities with Feast and reads them back. Usage: feature_store.py HOST:PORT ENTITIES. Prints a JSON result."""

import hashlib
import json
import os
import sys
import tempfile
from datetime import datetime, timedelta, timezone

os.environ["FEAST_USAGE"] = "False"

import numpy
import pandas
import redis
from feast import Entity, FeatureStore, FeatureView, Field, FileSource, RepoConfig, ValueType
from feast.types import Float64, Int64

address, count = sys.argv[1], int(sys.argv[2])
START = datetime(2024, 1, 1, tzinfo=timezone.utc)
SAMPLE = range(0, count, max(1, count // 10_000))

with tempfile.TemporaryDirectory() as directory:
    ids = numpy.arange(count)
    rows = {"driver_id": ids, "trips": 3 * ids, "rating": ids / 4, "at": START + timedelta(hours=1)}
    pandas.DataFrame(rows).to_parquet(f"{directory}/drivers.parquet")
    driver = Entity(name="driver", join_keys=["driver_id"], value_type=ValueType.INT64)
    view = FeatureView(
        name="stats",
        entities=[driver],
        schema=[Field(name="trips", dtype=Int64), Field(name="rating", dtype=Float64)],
        source=FileSource(path=f"{directory}/drivers.parquet", timestamp_field="at"),
    )
    store = FeatureStore(
        config=RepoConfig(
            project="rides",
            provider="local",
            registry=f"{directory}/registry.db",
            online_store={"type": "redis", "connection_string": address},
            entity_key_serialization_version=3,
        )
    )
    store.apply([driver, view])
    store.materialize(START, START + timedelta(days=1))

    for first in range(0, len(SAMPLE), 100):
        some = SAMPLE[first : first + 100]
        found = store.get_online_features(["stats:trips", "stats:rating"], [{"driver_id": i} for i in some]).to_dict()
        assert found["trips"] == [3 * i for i in some], some
        assert found["rating"] == [i / 4 for i in some], some

host, port = address.split(":")
client = redis.Redis(host, int(port))
keys = sorted(set(client.scan_iter(count=10_000)))
assert len(keys) == count, len(keys)
pipeline = client.pipeline(transaction=False)
for i in SAMPLE:
    pipeline.hgetall(keys[i])
stored = [sorted(fields.items()) for fields in pipeline.execute()]
# A client that loses its connection sends the pipeline again, which the stored values would not show.
writes = client.info("commandstats")["cmdstat_hset"]["calls"]
assert writes == count, writes
print(json.dumps({"digest": hashlib.sha256(repr((keys, stored)).encode()).hexdigest()}))
