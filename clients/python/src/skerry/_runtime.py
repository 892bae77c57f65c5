"""The clock, the background tasks of a client, and its ties to one process and one event loop."""

import asyncio
import logging
import os
import random
import sys
import time
from collections.abc import Coroutine
from functools import partial
from typing import Any, Protocol

from skerry._errors import SkerryError, closed_error
from skerry._limits import BACKOFF_FIRST, BACKOFF_MAX

logger = logging.getLogger("skerry")
logger.addHandler(logging.NullHandler())

# Locks and sessions expire while this machine is suspended, so the clock must count that time.
if sys.platform == "linux":
    now = partial(time.clock_gettime, time.CLOCK_BOOTTIME)
elif sys.platform == "darwin":
    now = partial(time.clock_gettime, time.CLOCK_MONOTONIC)
else:
    now = time.monotonic


class Process:
    """gRPC's threads do not survive a fork, and a child that shared a session would lose writes."""

    has_used_grpc = False
    is_forked = False

    @classmethod
    def check(cls) -> None:
        if cls.is_forked:
            message = (
                "this process was forked after its parent had connected to Skerry, which gRPC does not support: "
                "connect only after the fork, or use multiprocessing.get_context('spawn')"
            )
            raise SkerryError("FAILED_PRECONDITION", message, details={"reason": "FORKED"})

    @classmethod
    def check_threads(cls) -> None:
        """As a greenlet, the thread in which gRPC waits for events would block the whole process."""
        monkey = sys.modules.get("gevent.monkey")
        if not cls.has_used_grpc and monkey is not None and monkey.is_module_patched("threading"):
            message = (
                "gevent has replaced the threads of this process, and gRPC needs real ones: use workers without "
                "monkey-patching, such as gunicorn's --worker-class gthread or Celery's --pool threads"
            )
            raise SkerryError("FAILED_PRECONDITION", message, details={"reason": "GEVENT"})


if sys.platform != "win32":
    os.register_at_fork(after_in_child=lambda: setattr(Process, "is_forked", Process.has_used_grpc))


async def back_off(count: int, deadline: float, at_least: float = 0) -> None:
    """Sleeps before a retry that follows `count` earlier backoffs, but not beyond the deadline."""
    delay = min(BACKOFF_MAX, BACKOFF_FIRST * 2 ** min(count, 16)) * random.uniform(0.5, 1)
    await asyncio.sleep(min(max(delay, at_least), deadline - now()))


async def wait_until(deadline: float, *futures: asyncio.Future[Any]) -> None:
    """Waits until one of the futures is done or the deadline has passed. It cancels none of them."""
    if not any(future.done() for future in futures):
        timeout = None if deadline == float("inf") else max(0, deadline - now())
        await asyncio.wait(futures, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)


class Holding(Protocol):
    """A lock or lease, which its client releases when it closes."""

    finished: asyncio.Future[None]

    def release(self) -> None: ...


class Tasks:
    """The tasks of one client, which end when it closes."""

    def __init__(self) -> None:
        self.loop: asyncio.AbstractEventLoop | None = None
        self.is_closed = False
        self._running: set[asyncio.Task[Any]] = set()

    def check_loop(self) -> None:
        """Binds the client to the running event loop, or raises if it belongs to another one."""
        Process.check()
        loop = asyncio.get_running_loop()
        if self.loop is None:
            self.loop = loop
        elif self.loop is not loop:
            message = (
                "this AsyncClient belongs to the event loop in which it was first used: "
                "create one in each asyncio.run(), or use the blocking skerry.Client, which any thread can call"
            )
            raise SkerryError("FAILED_PRECONDITION", message, details={"reason": "WRONG_EVENT_LOOP"})

    def spawn[T](self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        if self.is_closed:
            coroutine.close()
            raise closed_error()
        task = asyncio.create_task(coroutine)
        self._running.add(task)
        task.add_done_callback(self._forget)
        return task

    def _forget(self, task: asyncio.Task[Any]) -> None:
        self._running.discard(task)
        # A SkerryError is for the callers that wait for the task, and there may be none left.
        error = None if task.cancelled() else task.exception()
        if error is not None and not isinstance(error, SkerryError):
            task.get_loop().call_exception_handler({"message": "a task of skerry failed", "exception": error})

    async def run[T](self, coroutine: Coroutine[Any, Any, T], is_write: bool = False) -> T:
        """Runs a call so that close() fails it with CLIENT_CLOSED. gRPC would cancel the caller instead."""
        task = self.spawn(coroutine)
        try:
            await asyncio.wait([task])
        finally:
            task.cancel()
        if task.cancelled():
            raise closed_error(may_be_applied=is_write)
        return task.result()

    async def close(self) -> None:
        self.is_closed = True
        for task in self._running:
            task.cancel()
        if self._running:
            await asyncio.wait(self._running)


def shared_result[T](task: asyncio.Task[T]) -> T:
    """Returns the result of a finished task that several callers wait for. Each gets an error of its own."""
    if task.cancelled():
        raise closed_error()
    error = task.exception()
    if isinstance(error, SkerryError):
        raise SkerryError(error.code, error.message, retryable=error.retryable, details=error.details)
    return task.result()
