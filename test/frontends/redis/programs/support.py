"""The settings and helpers that the programs share. main.ts describes how a program is run."""

import math
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import redis

URL = os.environ["REDIS_URL"]
HAS_FAULT = os.environ["FAULT"] == "kill"
# A program that makes no progress for this long has failed.
STANDSTILL_SECONDS_MAX = 120

# The requests that failed because their connection was lost.
lost_requests = []


def scaled(count):
    return math.ceil(count * float(os.environ["SCALE"]))


def retrying(request, errors=(redis.ConnectionError, redis.TimeoutError)):
    """Repeats a request whose connection was lost, as an application must with any Redis that fails over.

    An error reply fails the program, and so does a lost connection if no store is killed.
    """
    deadline = time.monotonic() + STANDSTILL_SECONDS_MAX
    while True:
        try:
            return request()
        except errors as error:
            if not HAS_FAULT or time.monotonic() > deadline:
                raise
            lost_requests.append(error)
            time.sleep(0.1)


class Progress:
    """Counts finished work, and announces when half of it is done."""

    def __init__(self, total):
        self.total = total
        self.done = 0
        self._lock = threading.Lock()
        self._changed_at = time.monotonic()

    def add(self, count=1):
        with self._lock:
            if self.done < self.total / 2 <= self.done + count:
                print("HALFWAY", flush=True)
            self.done += count
            if count > 0:
                self._changed_at = time.monotonic()
        assert self.idle_seconds() < STANDSTILL_SECONDS_MAX, f"stopped at {self.done} of {self.total}"

    def idle_seconds(self):
        return time.monotonic() - self._changed_at


def in_threads(count, work):
    """Calls work(0) to work(count - 1) concurrently, and returns the results."""
    with ThreadPoolExecutor(count) as pool:
        return list(pool.map(work, range(count)))


class Workers:
    """Runs worker processes like a service manager, and prints the end of their log if the program fails."""

    def __init__(self, count, *arguments):
        self.restarts = 0
        self._arguments = [sys.executable, "-m", *arguments]
        self._log = tempfile.TemporaryFile("a+")
        self._processes = [self._start() for _ in range(count)]

    def _start(self):
        return subprocess.Popen(self._arguments, stdout=self._log, stderr=self._log, start_new_session=True)

    def supervise(self):
        for at, process in enumerate(self._processes):
            if process.poll() is not None:
                assert HAS_FAULT, "a worker has exited"
                self.restarts += 1
                self._processes[at] = self._start()

    def __enter__(self):
        # The workers have their own process groups, so this process must live to stop them.
        signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
        return self

    def __exit__(self, kind, *_):
        for process in self._processes:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
        self._log.seek(0)
        log = self._log.read()
        has_error_reply = "ResponseError" in log or "ClusterDownError" in log or "TryAgainError" in log
        if kind is not None or has_error_reply:
            print(log[-6000:], file=sys.stderr)
        assert not has_error_reply, "a worker has received an error reply"
