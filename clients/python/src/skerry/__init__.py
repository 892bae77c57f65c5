"""The client of the Skerry key-value store. Use AsyncClient with asyncio, and Client without it.

get, put, delete and increment go straight to the store that leads the key's shard, batched over one stream
per store. Everything else uses the Gateway service of any store, so that transactions, queues and locks have
one implementation. Client runs an AsyncClient on a background thread.

    Client ─▶ AsyncClient ─┬▶ _router (_routes, _session, _retry) ───────────────┬▶ _store ─▶ stores
                           └▶ _atomic, _lock, _subscriptions, _lease,             │
                              _transaction (_attempts), _queue (_consumer)       │
                                                           └▶ _gateway, _duplex ─┘
"""

from skerry._async_client import AsyncClient
from skerry._atomic import AsyncAtomic, AtomicResult, HeldLock
from skerry._blocking import Atomic, Client, Lock, Subscription
from skerry._blocking_recipes import Lease, Queue, Transaction
from skerry._consumer import Message
from skerry._errors import (
    ClientClosedError,
    DeadlineExceededError,
    ErrorCode,
    FailedPreconditionError,
    InvalidArgumentError,
    KeyspaceNotFoundError,
    LeaseLostError,
    LockLostError,
    OverloadedError,
    PermissionDeniedError,
    QuotaExceededError,
    SkerryError,
    UnauthenticatedError,
    UnavailableError,
    UndeterminedError,
    UnreadableError,
)
from skerry._keys import BigInt, Key, KeyPart
from skerry._lease import AsyncLease
from skerry._lock import AsyncLock
from skerry._lock_holders import LockHolder
from skerry._queue import AsyncQueue
from skerry._subscriptions import AsyncSubscription, Change, ChangeBatch, RangeDeletion
from skerry._transaction import DELETE, AsyncTransaction
from skerry._transport import Tls
from skerry._values import Counter, Entry, Raw, Text

__all__ = [
    "DELETE",
    "AsyncAtomic",
    "AsyncClient",
    "AsyncLease",
    "AsyncLock",
    "AsyncQueue",
    "AsyncSubscription",
    "AsyncTransaction",
    "Atomic",
    "AtomicResult",
    "BigInt",
    "Change",
    "ChangeBatch",
    "Client",
    "ClientClosedError",
    "Counter",
    "DeadlineExceededError",
    "Entry",
    "ErrorCode",
    "FailedPreconditionError",
    "HeldLock",
    "InvalidArgumentError",
    "Key",
    "KeyPart",
    "KeyspaceNotFoundError",
    "Lease",
    "LeaseLostError",
    "Lock",
    "LockHolder",
    "LockLostError",
    "Message",
    "OverloadedError",
    "PermissionDeniedError",
    "Queue",
    "QuotaExceededError",
    "RangeDeletion",
    "Raw",
    "SkerryError",
    "Subscription",
    "Text",
    "Tls",
    "Transaction",
    "UnauthenticatedError",
    "UnavailableError",
    "UndeterminedError",
    "UnreadableError",
]
