"""Dramatiq: two worker processes run plain and delayed messages, some of them under a mutex."""

import statistics
import time

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.rate_limits import ConcurrentRateLimiter
from dramatiq.rate_limits.backends import RedisBackend
from redis import Redis

from support import HAS_FAULT, URL, Progress, Workers, lost_requests, retrying, scaled

WORKERS = 2
THREADS = 2
# After this long without progress, the remaining messages count as interrupted.
INTERRUPTED_SECONDS = 20

connection = Redis.from_url(URL)
dramatiq.set_broker(RedisBroker(url=URL))
mutex = ConcurrentRateLimiter(RedisBackend(url=URL), "mutex", limit=1, ttl=3000)


@dramatiq.actor(min_backoff=100, max_backoff=500)
def double(number):
    if number % 25 == 0:
        with mutex.acquire():
            time.sleep(0.01)
    connection.hset("results", number, 2 * number)


def main():
    total = scaled(400)
    seconds = []
    with Workers(WORKERS, "dramatiq", "dramatiq_tasks", "--processes", "1", "--threads", str(THREADS)) as workers:
        progress = Progress(total)

        def check():
            workers.supervise()
            progress.add(retrying(lambda: connection.hlen("results")) - progress.done)

        for number in range(total):
            began = time.monotonic()
            retrying(lambda: double.send_with_options(args=(number,), delay=500 if number % 10 == 9 else None))
            seconds.append(time.monotonic() - began)
            time.sleep(0.03)
            check()
            # The times are those of a queue whose workers have started.
            while progress.done == 0:
                time.sleep(0.2)
                check()
        while progress.done < total and not (HAS_FAULT and progress.idle_seconds() > INTERRUPTED_SECONDS):
            time.sleep(0.2)
            check()

    results = retrying(lambda: connection.hgetall("results"))
    assert all(int(result) == 2 * int(number) for number, result in results.items())
    # A message whose fetch has lost its reply stays unacknowledged until its worker is gone, with Redis too.
    held = sum(connection.scard(key) for key in retrying(lambda: connection.keys("dramatiq:__acks__.*")))
    assert total - len(results) <= (held if HAS_FAULT else 0), f"{total - len(results)} messages are lost"
    print(
        f"{len(results)} messages finished, {total - len(results)} interrupted, "
        f"{workers.restarts} workers restarted, {len(lost_requests)} requests repeated"
    )
    print(f"send(): median {1000 * statistics.median(seconds):.1f} ms, mean {1000 * statistics.mean(seconds):.1f} ms")


if __name__ == "__main__":
    main()
