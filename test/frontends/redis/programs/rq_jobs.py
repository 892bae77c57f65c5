"""RQ: two workers run plain, dependent, scheduled and failing jobs."""

import time
from datetime import timedelta

from redis import Redis
from rq import Queue, Worker
from rq.job import Job

from support import HAS_FAULT, URL, Progress, Workers, lost_requests, retrying, scaled

WORKERS = 2
# After this long without progress, the remaining jobs count as interrupted.
INTERRUPTED_SECONDS = 20

connection = Redis.from_url(URL)
queue = Queue(connection=connection)
total = scaled(400)
first = queue.enqueue("operator.mul", 0, 2)
jobs = [
    first,
    queue.enqueue("operator.mul", 1, 2, depends_on=first),
    queue.enqueue_in(timedelta(seconds=1), "operator.mul", 2, 2),
    *(queue.enqueue("operator.mul", number, 2) for number in range(3, total)),
]
failing = queue.enqueue("operator.truediv", 1, 0, at_front=True)

with Workers(WORKERS, "rq.cli", "worker", "--url", URL, "--with-scheduler") as workers:
    progress = Progress(total)
    while progress.done < total:
        time.sleep(0.2)
        workers.supervise()
        progress.add(retrying(lambda: connection.zcard(queue.finished_job_registry.key)) - progress.done)
        if HAS_FAULT and total - progress.done <= WORKERS and progress.idle_seconds() > INTERRUPTED_SECONDS:
            break
    assert len(retrying(lambda: Worker.all(connection=connection))) >= WORKERS

# A worker that loses its connection abandons its current job, with Redis too.
jobs = retrying(lambda: Job.fetch_many([job.id for job in jobs], connection=connection))
results = {number: retrying(job.return_value) for number, job in enumerate(jobs)}
interrupted = [number for number, result in results.items() if result is None]
assert len(interrupted) <= (WORKERS if HAS_FAULT else 0), interrupted
assert all(result in (None, 2 * number) for number, result in results.items())
assert failing.id in retrying(queue.failed_job_registry.get_job_ids)
print(
    f"{total - len(interrupted)} jobs finished, {len(interrupted)} interrupted, "
    f"{workers.restarts} workers restarted, {len(lost_requests)} requests repeated"
)
