"""Delivers mail through a proxy from many threads, with Python's standard library alone.

Usage: http_threads.py PORT CA_FILE USER PASSWORD THREADS. It runs until standard input closes, prints "running" once
every thread has delivered, and finally prints what was acknowledged as JSON.
"""

import base64
import http.client
import json
import ssl
import sys
import threading

port, ca, user, password, count = sys.argv[1:]
context = ssl.create_default_context(cafile=ca)
login = base64.b64encode(f"{user}:{password}".encode()).decode()
headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
stop = threading.Event()
started = threading.Barrier(int(count) + 1)
results = [{"done": 0, "errors": []} for _ in range(int(count))]


def deliver(index):
    connection = http.client.HTTPSConnection("localhost", int(port), context=context)
    result = results[index]
    while not stop.is_set():
        number = result["done"] + len(result["errors"])
        changes = [
            {"op": "set", "table": "mail", "hash_key": f"u{index}", "sort_key": ["in", number],
             "ordered": True, "value": json.dumps({"subject": "order 66; it's \"so\""})},
            {"op": "incr", "table": "mail", "hash_key": f"count:{index}", "sort_key": "unread"},
        ]
        connection.request("POST", "/api/v1/transact", json.dumps({"changes": changes}), headers)
        error = json.load(connection.getresponse())["error"]
        if error is None:
            result["done"] += 1
        else:
            result["errors"].append(error)
        if number == 0:
            started.wait()
    result["finished"] = True


threads = [threading.Thread(target=deliver, args=(i,)) for i in range(int(count))]
for thread in threads:
    thread.start()
started.wait(60)
print("running", flush=True)
sys.stdin.read()
stop.set()
for thread in threads:
    thread.join()
print(json.dumps(results))
