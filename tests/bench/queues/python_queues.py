"""One round of RQ or Dramatiq with default options; see round.ts. Usage: python_queues.py LIBRARY BACKLOG SECONDS ADDRESS..."""

import json
import multiprocessing
import os
import sys
import time

import redis

LIBRARY, BACKLOG, SECONDS, ADDRESSES = sys.argv[1], int(sys.argv[2]), float(sys.argv[3]), sys.argv[4:]
WORKERS, BATCH = 4, 200
QUEUE = f"jobs{os.getpid()}"
completed = multiprocessing.Value("i", 0)


def count():
    with completed.get_lock():
        completed.value += 1


def rq_queue(url):
    import rq

    queue = rq.Queue(QUEUE, connection=redis.Redis.from_url(url))

    class Worker(rq.SimpleWorker):
        def handle_job_success(self, *args, **options):
            super().handle_job_success(*args, **options)
            count()

    def add(numbers):
        queue.enqueue_many([rq.Queue.prepare_data(abs, [n]) for n in numbers])

    return rq.VERSION, add, lambda: Worker([queue], connection=queue.connection).work(logging_level="ERROR")


def dramatiq_queue(url):
    import dramatiq
    from dramatiq.brokers.redis import RedisBroker

    broker = RedisBroker(url=url)
    actor = dramatiq.actor(lambda n: count(), actor_name="job", queue_name=QUEUE, broker=broker)

    def add(numbers):
        for n in numbers:
            actor.send(n)

    def work():
        dramatiq.Worker(broker).start()
        time.sleep(2 * SECONDS)

    return dramatiq.__version__, add, work


def connect(index):
    return {"rq": rq_queue, "dramatiq": dramatiq_queue}[LIBRARY](f"redis://{ADDRESSES[index % len(ADDRESSES)]}")


version, add, _ = connect(0)
start = time.monotonic()
for first in range(0, BACKLOG, BATCH):
    add(range(first, min(first + BATCH, BACKLOG)))
added = BACKLOG / (time.monotonic() - start)

workers = [multiprocessing.Process(target=connect(i)[2]) for i in range(WORKERS)]
start = time.monotonic()
for worker in workers:
    worker.start()
while completed.value < BACKLOG and time.monotonic() - start < SECONDS:
    time.sleep(0.01)
processed = completed.value / (time.monotonic() - start)
are_alive = all(worker.is_alive() for worker in workers)
for worker in workers:
    worker.kill()
assert are_alive, "a worker has failed"
print(json.dumps({"version": version, "added": added, "processed": processed}))
