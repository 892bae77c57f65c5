"""Celery with its broker in database 0 and its results in database 1."""

import time

from celery import Celery, chord
from redis import Redis

from support import HAS_FAULT, URL, Progress, Workers, retrying, scaled

CONCURRENCY = 2
# A worker holds this many tasks by default. Those that it loses return only after an hour, with Redis too.
PREFETCHED = 4 * CONCURRENCY
INTERRUPTED_SECONDS = 20

app = Celery("celery_tasks", broker=f"{URL}/0", backend=f"{URL}/1")


@app.task(name="double")
def double(number):
    return 2 * number


@app.task(name="total")
def total(numbers):
    return sum(numbers)


def main():
    count = scaled(2000)
    broker, backend = Redis.from_url(f"{URL}/0"), Redis.from_url(f"{URL}/1")
    with Workers(1, "celery", "--app", "celery_tasks", "worker", "--concurrency", str(CONCURRENCY)) as workers:
        assert chord(double.s(number) for number in range(10))(total.s()).get(timeout=120) == 90
        assert double.apply_async([21], countdown=1).get(timeout=120) == 42
        assert len(app.control.ping(timeout=60, limit=1)) == 1

        waiting = {number: retrying(lambda: double.delay(number)) for number in range(count // 4)}
        unsent = list(range(count // 4, count))
        progress = Progress(count)
        repeated = 0
        while waiting or unsent:
            for number in unsent[:20]:
                waiting[number] = retrying(lambda: double.delay(number))
            del unsent[:20]
            for number, result in list(waiting.items())[:40]:
                if retrying(result.ready):
                    assert waiting.pop(number).result == 2 * number
                    progress.add()
            if HAS_FAULT and repeated == 0 and progress.idle_seconds() > INTERRUPTED_SECONDS:
                interrupted = [number for number, result in waiting.items() if not retrying(result.ready)]
                if len(interrupted) <= PREFETCHED:
                    repeated = len(interrupted)
                    unsent += interrupted
            progress.add(0)
            workers.supervise()
            time.sleep(0.02)

    assert retrying(lambda: broker.keys("celery-task-meta-*")) == []
    assert len(retrying(lambda: backend.keys("celery-task-meta-*"))) >= count
    assert retrying(lambda: backend.keys("_kombu*")) == []
    print(f"{count} tasks finished, {repeated} sent again, {workers.restarts} workers restarted")


if __name__ == "__main__":
    main()
