"""A lock that a store holds for this client, for as long as a stream of the Gateway service is open.

The client trusts only confirmations. Each says for how long the lock cannot expire, counted from the time at
which its request was sent. Within that time, the client can resume the lock at another store.
"""

import asyncio
import math
import weakref
from contextlib import closing

from skerry import _limits as limits
from skerry._arguments import Duration, to_seconds, to_wait
from skerry._duplex import Duplex
from skerry._errors import SkerryError, closed_error, invalid_argument
from skerry._gateway import Failover, Gateway
from skerry._keys import Key, decode_key, encode_key
from skerry._proto.gateway_pb2 import AcquireLock, LockRequest, LockResponse
from skerry._runtime import Holding, Process, logger, now, shared_result, wait_until
from skerry._store import Store
from skerry._values import encode_json


def _lost_error(cause: str) -> SkerryError:
    return SkerryError("ABORTED", f"the lock was lost: {cause}", details={"reason": "LOCK_LOST"})


class Tenure:
    """One acquisition of a lock, from the wait until the release or the loss."""

    def __init__(self, gateway: Gateway, request: AcquireLock, holdings: set[Holding]) -> None:
        loop = asyncio.get_running_loop()
        self.token = 0
        self.failover = Failover(gateway)
        self.acquired: asyncio.Future[None] = loop.create_future()
        self.finished: asyncio.Future[None] = loop.create_future()
        """Done when nothing is left to confirm or to release."""
        self._awaits_release = False
        self._released: asyncio.Future[None] = loop.create_future()
        self._gateway = gateway
        self._request = request
        self._confirm_interval = request.ttl_ms / 1000 * limits.LOCK_CONFIRM_SHARE
        self._confirm_timeout = request.ttl_ms / 1000 * limits.LOCK_CONFIRM_TIMEOUT_SHARE
        self._valid_until = self._response_due = math.inf
        self._is_over = False
        self._unconfirmed_token = 0
        self.task = gateway.cluster.tasks.spawn(self._run())
        holdings.add(self)
        self.task.add_done_callback(self._on_task_done)
        self.finished.add_done_callback(lambda _: holdings.discard(self))

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        self._is_over = True
        # A program that shuts down cancels all tasks, including this one. The holder may still be working, so
        # the lock stays until the holder releases it or it expires.
        self._awaits_release = task.cancelled() and bool(self.token or self._unconfirmed_token)
        if not self._awaits_release:
            self.finished.set_result(None)
        elif self._released.done():
            self._release_after_cancellation()
        if not task.cancelled() and task.exception() and self.token and not self._released.done():
            logger.warning("lost the lock %r: %s", decode_key(self._request.name), task.exception())

    def _release_after_cancellation(self) -> None:
        self._awaits_release, tasks = False, self._gateway.cluster.tasks
        if tasks.is_closed:
            self.finished.set_result(None)
        else:
            release = tasks.spawn(self._release_on_new_stream(self.token or self._unconfirmed_token))
            release.add_done_callback(lambda _: self.finished.set_result(None))

    def is_held(self) -> bool:
        """Any thread may call it. Once it has found the lock expired, no later confirmation revives it."""
        if now() >= self._valid_until:
            self._is_over = True
        return self.acquired.done() and not self._is_over and not self._released.done()

    def release(self) -> None:
        if not self._released.done():
            self._released.set_result(None)
            self._valid_until = min(self._valid_until, now() + limits.LOCK_RELEASE_TIMEOUT)
            if self._awaits_release:
                self._release_after_cancellation()

    async def _run(self) -> None:
        try:
            while not self._released.done() or self.acquired.done():
                if self._is_over or now() >= self._valid_until:
                    raise _lost_error("no store confirmed it in time")
                try:
                    await self._hold_at(await self.failover.find_store(self._valid_until))
                    return
                except SkerryError as error:
                    # A lock that was lost before its first confirmation was never reported as acquired.
                    can_restart = error.reason == "LOCK_LOST" and not self.acquired.done()
                    if not can_restart and not await self.failover.recover(error, self._valid_until):
                        raise
                # The store may have sent a confirmation that never arrived. The lock would then expire.
                await self._release_on_new_stream(self._unconfirmed_token)
                self._unconfirmed_token = 0
        finally:
            self._is_over = True

    async def _release_on_new_stream(self, token: int) -> None:
        request = LockRequest(acquire=self._request)
        request.acquire.resume_token = token
        deadline = now() + limits.LOCK_RELEASE_TIMEOUT
        while token and now() < deadline:
            try:
                store = await self.failover.find_store(deadline)
                with closing(Duplex(self._gateway, store, "Lock", LockResponse, is_urgent=True)) as stream:
                    await stream.send(request, deadline)
                    await stream.finish(deadline, LockRequest(release=True))
                return
            except SkerryError as error:
                # LOCK_LOST means that the lock is free. The next acquisition reports any other final error.
                if error.reason == "LOCK_LOST" or not await self.failover.recover(error, deadline):
                    return

    async def _hold_at(self, store: Store) -> None:
        """Acquires or resumes the lock, and returns once it is released."""
        stream, token = Duplex(self._gateway, store, "Lock", LockResponse, is_urgent=self.acquired.done()), 0
        try:
            # A store releases an unconfirmed lock when its stream ends, so only a confirmed one is resumed.
            interruptions = [] if self.acquired.done() else [self._released]
            token = (await stream.send(LockRequest(acquire=self._request), self._valid_until, *interruptions)).token
            if not self._released.done():
                # The first confirmation may take longer, or a lock would keep moving between slow stores.
                sent_at, timeout = now(), max(self._confirm_timeout, limits.CONNECT_TIMEOUT)
                response = await stream.send(LockRequest(confirm=True), min(self._valid_until, sent_at + timeout))
                self._extend(token, sent_at + response.valid_for_ms / 1000)
                await self._supervise_confirmations(stream, token, sent_at)
            await stream.finish(self._valid_until, LockRequest(release=True))
        finally:
            stream.close()
            self._unconfirmed_token = 0 if self.acquired.done() else token

    async def _supervise_confirmations(self, stream: Duplex[LockResponse], token: int, sent_at: float) -> None:
        """Returns once the lock must be released, and raises an error if the store fails first."""
        self._response_due = math.inf
        confirming = self._gateway.cluster.tasks.spawn(self._keep_confirming(stream, token, sent_at))
        try:
            while not confirming.done():
                if stream.ended.done() or now() >= (due := min(self._valid_until, self._response_due)):
                    raise stream.to_error()
                check_at = min(due, now() + self._confirm_timeout / limits.LOCK_CONFIRM_CHECKS)
                await wait_until(check_at, confirming, stream.ended)
                # The delays of this event loop are not the store's, and a move would need many more iterations.
                asked_at = self._response_due - self._confirm_timeout
                self._response_due += max(0, now() - max(check_at, asked_at))
                if now() >= self._response_due:
                    # After a long iteration of the event loop, the response may only be waiting to be read.
                    await asyncio.sleep(limits.TICK)
            confirming.result()
        finally:
            confirming.cancel()

    async def _keep_confirming(self, stream: Duplex[LockResponse], token: int, sent_at: float) -> None:
        """An iteration of an overloaded event loop can take seconds, so a confirmation must need few of them.

        This task therefore uses the stream directly, and leaves the deadlines to its supervisor.
        """
        while True:
            if now() < sent_at + self._confirm_interval:
                await wait_until(sent_at + self._confirm_interval, self._released)
            if self._released.done():
                return
            sent_at = now()
            self._response_due = sent_at + self._confirm_timeout
            response = await stream.exchange(LockRequest(confirm=True))
            self._response_due = math.inf
            self._extend(token, sent_at + response.valid_for_ms / 1000)

    def _extend(self, token: int, valid_until: float) -> None:
        self.failover.succeeded()
        if self._released.done():
            return
        if self.acquired.done():
            if not self.is_held():
                raise _lost_error("no store confirmed it in time")
            self._valid_until = max(self._valid_until, valid_until)
        elif valid_until > now():
            self.token = self._request.resume_token = token
            self._valid_until = valid_until
            self.acquired.set_result(None)


class AsyncLock:
    """A lock that is shared with the clients of all languages. `async with` acquires and releases it.

    It is not reentrant, and one object serves one holder at a time. A release() that follows a failed
    acquire() of the same task, as in a `finally` clause, leaves the lock to its holder. That ends
    once a later acquire() has succeeded, because the threads of a pool acquire and release a lock in turn.
    """

    def __init__(
        self,
        gateway: Gateway,
        holdings: set[Holding],
        name: Key,
        ttl: Duration,
        timeout: Duration | None,
        value: object,
    ) -> None:
        self.name = name
        self._gateway = gateway
        self._holdings = holdings
        self._value_json = "" if value is None else encode_json(value)
        self._encoded_name = encode_key(name)
        self._ttl = to_seconds(ttl, "ttl")
        if self._ttl < limits.LOCK_TTL_MIN:
            message = f"the ttl of a lock must be at least {limits.LOCK_TTL_MIN:.0f} second, to outlast an election"
            raise invalid_argument("ttl", "OUT_OF_RANGE", message)
        self._timeout = math.inf if timeout is None else to_seconds(timeout, "timeout")
        self._tenure: Tenure | None = None
        self._is_in_use = False
        # A caller is a task, or a thread of the blocking client.
        self._owner: object = None
        # Acquisitions are numbered as they begin. Each failed caller has the number that was the latest then.
        self._last_begun = self._last_acquired = 0
        self._failed_callers: weakref.WeakKeyDictionary[object, int] = weakref.WeakKeyDictionary()

    @property
    def token(self) -> int:
        """The fencing token of the latest acquisition. Each holder has a higher one than all before it."""
        if self._tenure is None or self._tenure.token == 0:
            raise invalid_argument("lock", "NOT_ACQUIRED", "the lock has no token yet: acquire it first")
        return self._tenure.token

    @property
    def held(self) -> bool:
        """It becomes false before another client can acquire the lock, even if this process was paused."""
        return self._tenure is not None and self._tenure.is_held() and not Process.is_forked

    async def acquire(self, *, wait: bool = True) -> bool:
        """Waits for the lock. Without `wait`, it returns false if another caller holds the lock.

        It raises DEADLINE_EXCEEDED after the lock's timeout.
        """
        return await self._acquire(wait, asyncio.current_task())

    async def _acquire(self, wait: bool, caller: object) -> bool:
        if not self._is_in_use:
            self._last_begun += 1
        if not (self._is_in_use and caller is self._owner):
            self._failed_callers[caller] = self._last_begun
        if self._is_in_use:
            message = "this lock object is in use: release it first, or call lock() once for each holder"
            raise invalid_argument("lock", "ALREADY_ACQUIRED", message)
        cluster = self._gateway.cluster
        deadline = now() + (cluster.timeout if self._timeout == math.inf and not wait else self._timeout)
        request = AcquireLock(
            keyspace=cluster.keyspace,
            name=self._encoded_name,
            ttl_ms=round(self._ttl * 1000),
            no_wait=not wait,
            value_json=self._value_json,
            will_confirm=True,
            heartbeat_ms=limits.HEARTBEAT_MS,
        )
        self._is_in_use, self._tenure, self._owner = True, None, caller
        try:
            await cluster.open(min(deadline, now() + cluster.timeout))
            tenure = self._tenure = Tenure(self._gateway, request, self._holdings)
            await wait_until(deadline, tenure.acquired, tenure.task)
            if tenure.acquired.done():
                self._last_acquired = self._last_begun
                self._failed_callers.pop(caller, None)
                return True
            if tenure.task.done():
                shared_result(tenure.task)
                raise closed_error()
            cause = tenure.failover.last_error
            message = f"the lock could not be acquired in time{'' if cause is None else f' (last failure: {cause})'}"
            raise SkerryError("DEADLINE_EXCEEDED", message, retryable=True)
        except BaseException as error:
            self._is_in_use = False
            if self._tenure is not None:
                self._tenure.release()
            if isinstance(error, SkerryError) and error.reason == "LOCK_HELD":
                return False
            raise

    async def release(self) -> None:
        """Releases the lock if it is held. If no store responds, the lock expires after its TTL."""
        await self._release(asyncio.current_task())

    async def _undo_acquire(self, caller: object) -> None:
        """Follows an acquire() that was interrupted, possibly just after it had succeeded."""
        if caller is self._owner:
            await self._release(None)
        self._failed_callers[caller] = self._last_begun

    async def _release(self, caller: object) -> None:
        self._gateway.cluster.tasks.check_loop()
        if caller in self._failed_callers:
            failed_during = self._failed_callers.pop(caller)
            if failed_during >= self._last_acquired and caller is not self._owner:
                if self.held:
                    logger.warning("ignored a release of the lock %r by a caller whose acquire() failed", self.name)
                return
        self._is_in_use = False
        if self._tenure is not None:
            self._tenure.release()
            await wait_until(now() + limits.LOCK_RELEASE_TIMEOUT, self._tenure.finished)

    async def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Waits until the lock is lost or released. Returns false if `timeout` seconds pass first."""
        self._gateway.cluster.tasks.check_loop()
        deadline = now() + to_wait(timeout)
        if self._tenure is not None and self.held:
            await wait_until(deadline, self._tenure.task)
        return not self.held

    async def __aenter__(self) -> AsyncLock:
        await self.acquire()
        return self

    async def __aexit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        was_lost = self._is_in_use and not self.held
        await self._release(None)
        if was_lost and error_type is None:
            raise _lost_error("another client may have held it before the block ended")
