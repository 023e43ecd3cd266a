"""Realistic jobs of Python libraries. Usage: python_jobs.py NAME URL TASKS. The last line of output has the versions and the time."""

import json
import os
import sys
import threading
import time
from datetime import datetime, timezone
from importlib.metadata import version

import redis

NAME, URL = sys.argv[1:3]
TASKS = int(sys.argv[3])
BULK = 100 + 2 * TASKS
LARGE = os.urandom(2_000_000)


def wait_for(what, condition):
    deadline = time.monotonic() + 240
    while not condition():
        assert time.monotonic() < deadline, f"Timed out waiting for {what}"
        time.sleep(0.02)


def redis_py():
    client = redis.Redis.from_url(URL)
    keys = [f"key:{i}" for i in range(50 * TASKS)]
    yield ["redis"]
    with client.pipeline() as transaction:
        for key in keys:
            transaction.set(key, key, ex=600)
        assert transaction.execute() == [True] * len(keys)
    with client.pipeline() as transaction:
        for key in keys[:BULK]:
            transaction.get(key)
        *values, size, usage = transaction.dbsize().memory_usage(keys[0]).execute()
    assert values == [key.encode() for key in keys[:BULK]] and size == len(keys) and usage > 0
    assert client.pipeline().set("a", LARGE).set("b", LARGE).get("a").execute()[2] == LARGE
    assert client.delete(*keys) == len(keys)


def django_cache():
    import django
    from django.conf import settings
    from django.core.cache import caches

    backends = {"default": "django.core.cache.backends.redis", "other": "django_redis.cache"}
    settings.configure(CACHES={
        name: {"BACKEND": f"{module}.RedisCache", "LOCATION": URL, "KEY_PREFIX": name}
        for name, module in backends.items()
    })
    django.setup()
    yield ["django", "django-redis"]
    pages = {f"page:{i}": {"id": i} for i in range(BULK)}
    for cache in (caches["default"], caches["other"]):
        cache.set_many(pages, 600)
        assert cache.get_many(list(pages)) == pages
        cache.set("report", LARGE)
        assert cache.get("report") == LARGE
        assert cache.add("views", 1) and cache.incr("views") == 2 and cache.touch("views", 60)
    assert caches["other"].delete_pattern("page:*") == len(pages)
    with caches["other"].lock("lock", timeout=60):
        caches["default"].delete_many(list(pages))
    assert caches["default"].get_many(list(pages)) == {}
    caches["default"].clear()
    assert caches["default"].get("report") is None


def rq_jobs():
    from rq import Queue, SimpleWorker
    from rq.job import Job
    from rq.scheduler import RQScheduler

    connection = redis.Redis.from_url(URL)
    queue = Queue(connection=connection)
    yield ["rq"]
    unwanted = queue.enqueue_many([Queue.prepare_data(abs, [i]) for i in range(BULK)])
    assert len(Job.fetch_many([job.id for job in unwanted], connection)) == BULK
    assert queue.empty() == BULK
    parent = queue.enqueue(abs, -1)
    queue.enqueue_many([Queue.prepare_data(abs, [-i], depends_on=parent) for i in range(110)])
    now = datetime.now(timezone.utc)
    with connection.pipeline() as pipeline:
        for i in range(110):
            queue.enqueue_at(now, abs, -i, pipeline=pipeline)
        pipeline.execute()
    scheduler = RQScheduler([queue], connection)
    scheduler.acquire_locks()
    wait_for("the scheduled jobs", lambda: scheduler.enqueue_scheduled_jobs() or queue.count == 111)
    SimpleWorker([queue], connection=connection).work(burst=True, max_jobs=TASKS, logging_level="ERROR")
    finished = Job.fetch_many(queue.finished_job_registry.get_job_ids(), connection)
    assert len(finished) == TASKS and all(job.return_value() == -job.args[0] for job in finished)
    assert queue.count == 221 - TASKS


def celery_jobs():
    from celery import Celery, chord
    from celery.contrib.testing.worker import start_worker

    app = Celery(broker=URL, backend=URL)

    @app.task(name="square")
    def square(n):
        return n * n

    @app.task(name="total")
    def total(numbers):
        return sum(numbers)

    with start_worker(app, pool="threads", concurrency=4, perform_ping_check=False, shutdown_timeout=120):
        yield ["celery"]
        result = chord(square.s(i) for i in range(TASKS))(total.s())
        assert result.get(timeout=240) == sum(i * i for i in range(TASKS))
        yield


def dramatiq_jobs():
    import dramatiq
    from dramatiq.brokers.redis import RedisBroker

    broker = RedisBroker(url=URL)
    done, failed, lock = set(), set(), threading.Lock()

    @dramatiq.actor(broker=broker, min_backoff=10, max_backoff=50)
    def work(n):
        with lock:
            if n % 50 == 0 and n not in failed:
                failed.add(n)
                raise dramatiq.Retry()
            done.add(n)

    worker = dramatiq.Worker(broker, worker_threads=4, worker_timeout=50)
    yield [f"dramatiq {dramatiq.__version__}"]
    for n in range(TASKS):
        work.send_with_options(args=(n,), delay=100 if n % 20 == 0 else None)
    worker.start()
    wait_for("the messages", lambda: len(done) == TASKS)
    broker.join(work.queue_name)
    yield
    worker.stop()


JOBS = {"redis-py": redis_py, "django": django_cache, "rq": rq_jobs, "celery": celery_jobs, "dramatiq": dramatiq_jobs}

# A job yields its packages when it is set up, and may yield again before it shuts down. The time in between is measured.
job = JOBS[NAME]()
versions = [name if " " in name else f"{name} {version(name)}" for name in next(job)]
started = time.monotonic()
next(job, None)
ms = (time.monotonic() - started) * 1000
next(job, None)
print(json.dumps({"versions": versions, "ms": ms}))
