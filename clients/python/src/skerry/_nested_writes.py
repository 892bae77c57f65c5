"""Detects a transaction whose function writes through the client a key that it has read.

Such a function conflicts with itself. Once is harmless, as when it creates a missing entry. If a retry does
so again, no attempt would ever commit. A context variable tells which attempt a write belongs to. It follows
a call of the blocking client into the background thread.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from skerry._cluster import Cluster
from skerry._errors import SkerryError, invalid_argument
from skerry._proto.gateway_pb2 import KeyRange, RangeRequest, RangeResponse


def _contains(selection: KeyRange, key: bytes) -> bool:
    return key.startswith(selection.prefix) and selection.start <= key and (key < selection.end or not selection.end)


class ReadSet:
    """What an attempt has read. The store validates its own copy."""

    def __init__(self, cluster: Cluster, previous: ReadSet | None) -> None:
        self.keys: set[bytes] = set()
        self.ranges: list[KeyRange] = []
        self.cluster = cluster
        self.parent: ReadSet | None = None
        self.is_running = False
        self.misuse: SkerryError | None = None
        self._has_conflict = False
        self._had_conflict: bool = previous is not None and (previous._has_conflict or previous._had_conflict)

    def add_page(self, request: RangeRequest, page: RangeResponse) -> None:
        covered = KeyRange(prefix=request.range.prefix, start=request.range.start, end=request.range.end)
        if page.next_page_token and page.entries:
            if request.reverse:
                covered.start = page.entries[-1].key
            else:
                covered.end = page.entries[-1].key + b"\0"
        self.ranges.append(covered)

    def has(self, key: bytes) -> bool:
        return key in self.keys or any(_contains(selection, key) for selection in self.ranges)

    def report_conflict(self) -> None:
        self._has_conflict = True
        if self._had_conflict:
            message = (
                "the function writes a key that it has read through the client or a nested transaction, so it "
                "conflicts with itself in every attempt: write through its tx instead. The transaction was not "
                "committed, but such writes of its first attempt were applied"
            )
            self.misuse = invalid_argument("body", "NESTED_WRITE", message)
            raise self.misuse

    @contextmanager
    def running(self) -> Iterator[None]:
        """Attributes the writes of the current context, and of the tasks that it starts, to this attempt."""
        self.parent, self.is_running = _innermost.get(), True
        token = _innermost.set(self)
        try:
            yield
        finally:
            self.parent, self.is_running = None, False
            _innermost.reset(token)


_innermost: ContextVar[ReadSet | None] = ContextVar("skerry_attempt", default=None)


def _check(cluster: Cluster, conflicts: Callable[[ReadSet], bool], own: ReadSet | None = None) -> None:
    reads = _innermost.get()
    while reads is not None:
        if reads is not own and reads.is_running and reads.cluster.shares_keyspace(cluster) and conflicts(reads):
            reads.report_conflict()
        reads = reads.parent


def check_write(cluster: Cluster, keys: Iterable[bytes], own: ReadSet | None = None) -> None:
    """Must be called before a write is sent. `own` is the attempt that buffers the write, if any."""
    if _innermost.get() is not None:
        written = list(keys)
        _check(cluster, lambda reads: any(map(reads.has, written)), own)


def check_range_deletion(cluster: Cluster, selection: KeyRange) -> None:
    _check(cluster, lambda reads: any(_contains(selection, key) for key in list(reads.keys)))
