"""The background thread of the blocking client, and the callers that must not wait for it."""

import asyncio
import gc
import sys
import threading
from collections import OrderedDict
from collections.abc import Coroutine
from contextlib import suppress
from functools import partial
from typing import Any

from skerry import _limits as limits
from skerry._errors import SkerryError
from skerry._runtime import Process, logger


class Collections:
    """Knows whether the garbage collector is running in the current thread.

    Its callbacks run no Python code. A signal that arrives during a collection would be handled in that code,
    and the collector would discard the KeyboardInterrupt.
    """

    def __init__(self) -> None:
        # The collector passes its phase and a new dictionary. The latest phase is the last key.
        self._phases: OrderedDict[str, object] = OrderedDict(stop=None)
        self._own_phases = threading.local()

    def observe(self) -> None:
        callbacks: list[Any] = [partial(setattr, self._own_phases), self._phases.__setitem__, self._phases.move_to_end]
        gc.callbacks.extend(callbacks)

    def is_running_here(self) -> bool:
        is_own = getattr(self._own_phases, "start", False) is self._phases.get("start")
        return is_own and next(reversed(self._phases)) == "start"


class Background:
    def __init__(self) -> None:
        self.loop: asyncio.AbstractEventLoop | None = None
        # A finalizer may make a call in a thread that holds this lock.
        self._lock = threading.RLock()
        self._thread_id: int | None = None
        self._collections = Collections()
        # Finalizers can run after Python has cleared the globals of this module.
        self._is_finalizing = sys.is_finalizing
        self._get_thread_id = threading.get_ident

    def _start(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self.loop is None:
                Process.check_threads()
                Process.has_used_grpc = True
                loop = asyncio.new_event_loop()
                loop.set_exception_handler(_report_exception)
                thread = threading.Thread(target=loop.run_forever, name="skerry", daemon=True)
                thread.start()
                self._collections.observe()
                self._thread_id, self.loop = thread.ident, loop
            return self.loop

    def run[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        try:
            Process.check()
            if self._is_finalizing():
                raise SkerryError("CLIENT_CLOSED", "the client was closed, because the interpreter is exiting")
            if self._get_thread_id() == self._thread_id:
                message = "a finalizer or log handler in the client's own thread can close things, but not make calls"
                raise SkerryError("FAILED_PRECONDITION", message, details={"reason": "REENTRANT_CALL"})
            loop = self.loop or self._start()
        except SkerryError:
            coroutine.close()
            raise
        future = asyncio.run_coroutine_threadsafe(coroutine, loop)
        try:
            # Only the main thread handles a signal, and it is not woken if another thread receives it.
            while self._get_thread_id() == threading.main_thread().ident and not future.done():
                with suppress(TimeoutError):
                    future.exception(limits.SIGNAL_CHECK_INTERVAL)
            return future.result()
        finally:
            # After a KeyboardInterrupt, the call must not continue in the background.
            future.cancel()

    def clean_up(self, coroutine: Coroutine[Any, Any, None]) -> None:
        """Closes or releases something. Finalizers do that too, and must not wait."""
        if self._is_finalizing():
            # The thread no longer runs, and an exit handler has closed all clients.
            coroutine.close()
        elif (
            self._get_thread_id() == self._thread_id or self._collections.is_running_here()
        ) and not Process.is_forked:
            # The collector may have interrupted code that holds a lock which the background thread needs.
            asyncio.run_coroutine_threadsafe(_log_failure(coroutine), self.loop or self._start())
        else:
            self.run(coroutine)


background = Background()


async def _log_failure(coroutine: Coroutine[Any, Any, None]) -> None:
    try:
        await coroutine
    except SkerryError as error:
        logger.warning("a finalizer could not clean up: %s", error)


def _report_exception(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    # All event loops share gRPC's completion queue. It raises if another loop took an event first, or if an
    # event belongs to a loop that has been closed. Neither affects a call.
    is_from_queue = "PollerCompletionQueue" in context["message"]
    if not (is_from_queue and isinstance(context.get("exception"), (BlockingIOError, RuntimeError))):
        loop.default_exception_handler(context)
