"""Refuses the writes that the function of a transaction makes through its client.

Such a write would survive a failure of the transaction, and be repeated with each attempt. A context variable tells
which functions a write belongs to. It follows a call into tasks, asyncio.to_thread() and the background thread.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from skerry._errors import SkerryError, invalid_argument
from skerry._gateway import Gateway


class Callback:
    """One run of the function of a transaction. The tasks that it starts may write once it has ended."""

    def __init__(self, gateway: Gateway) -> None:
        self.gateway = gateway
        self.enclosing: tuple[Callback, ...] = ()
        self.is_running = True
        self.has_nested_write = False

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Attributes the writes of the current context, and of the tasks that it starts, to this function."""
        self.enclosing = tuple(one for one in _callbacks.get() if one.is_running)
        token = _callbacks.set((*self.enclosing, self))
        try:
            yield
        finally:
            _callbacks.reset(token)

    @contextmanager
    def running(self) -> Iterator[None]:
        """Like entered(), for a block with which the function ends."""
        try:
            with self.entered():
                yield
        finally:
            self.is_running = False

    def check_own_write(self) -> None:
        """Must be called before the function's own transaction buffers a write."""
        _refuse(self.gateway, self.enclosing)


_callbacks: ContextVar[tuple[Callback, ...]] = ContextVar("skerry_callbacks", default=())


def nested_write_error() -> SkerryError:
    message = (
        "the function of a transaction or update wrote through the client or a nested transaction, so nothing was "
        "written: write through its tx, or after it has returned"
    )
    return invalid_argument("body", "NESTED_WRITE", message)


def _refuse(gateway: Gateway, callbacks: tuple[Callback, ...]) -> None:
    if callbacks and (bypassed := [one for one in callbacks if one.is_running and one.gateway is gateway]):
        for callback in bypassed:
            callback.has_nested_write = True
        raise nested_write_error()


def check_write(gateway: Gateway) -> None:
    """Must be called before a write through the client has any effect."""
    if callbacks := _callbacks.get():
        _refuse(gateway, callbacks)
