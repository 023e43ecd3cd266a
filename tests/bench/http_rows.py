"""The client of inbox.ts: 64 threads send one kind of request for some seconds. It prints the number of responses.

Usage: http_rows.py pegasus|etcd ADDRESS get|set|range SECONDS
"""

import base64
import http.client
import json
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor

store, address, operation, seconds = sys.argv[1:]
VALUE = "x" * 100


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def request(user, number):
    if store == "pegasus":
        row = {"table": "temp", "hash_key": user}
        return {
            "get": ("/api/v1/get", {**row, "sort_key": number}),
            "set": ("/api/v1/set", {**row, "sort_key": number, "value": VALUE}),
            "range": ("/api/v1/rows", {**row, "reverse": True, "max_count": 20}),
        }[operation]
    key = encoded(f"{user}/{number}")
    page = {"key": encoded(f"{user}/"), "range_end": encoded(f"{user}0"), "sort_order": "DESCEND", "limit": 20}
    return {
        "get": ("/v3/kv/range", {"key": key}),
        "set": ("/v3/kv/put", {"key": key, "value": encoded(VALUE)}),
        "range": ("/v3/kv/range", page),
    }[operation]


def work(seed):
    rng = random.Random(f"{seed} {seconds}")
    connection = http.client.HTTPConnection(address)
    count = 0
    while time.monotonic() < deadline:
        path, body = request(f"user{rng.randrange(50)}", f"{rng.randrange(40):02}")
        connection.request("POST", path, json.dumps(body).encode(), {"Content-Type": "application/json"})
        response = connection.getresponse()
        text = response.read()
        assert response.status == 200, text
        count += 1
    return count


deadline = time.monotonic() + float(seconds)
with ThreadPoolExecutor(64) as pool:
    print(sum(pool.map(work, range(64))))
