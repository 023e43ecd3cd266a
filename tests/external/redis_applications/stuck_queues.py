"""A backlog of a Python library, and the manual's steps that free it. Usage: stuck_queues.py NAME URL JOBS SHELL."""

import subprocess
import sys

import redis

NAME, URL, JOBS, SHELL = sys.argv[1:5]
connection = redis.Redis.from_url(URL)

if NAME == "rq":
    from rq import Queue

    queue = Queue(connection=connection)
    for _ in range(int(JOBS) // 10):
        queue.enqueue_many([Queue.prepare_data(abs, [i]) for i in range(10)])
    try:
        queue.empty()
        sys.exit("The backlog is within the limits")
    except redis.RedisError as error:
        assert "it writes more" in str(error), error
    subprocess.run(["bash", "-ec", SHELL], check=True)
    assert queue.count == 0 and connection.keys("rq:job:*") == []
    queue.enqueue(abs, 1)
    assert queue.empty() == 1
else:
    from celery import Celery

    app = Celery(broker=URL)
    for _ in range(int(JOBS)):
        app.send_task("send")
    assert connection.llen("celery") == int(JOBS)
    subprocess.run(["bash", "-ec", SHELL], check=True)
    app.send_task("send")
    with app.connection_for_write() as broker:
        assert broker.default_channel.queue_purge("celery") == 1
print("{}")
