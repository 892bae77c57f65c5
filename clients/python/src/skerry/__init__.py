"""The client of the Skerry key-value store. Use AsyncClient with asyncio, and Client without it.

get, put, delete and increment go straight to the store that leads the key's shard, batched over one stream
per store. Everything else uses the Gateway service of any store, so that transactions and locks have one
implementation. Client runs an AsyncClient on a background thread.

    Client ─▶ AsyncClient ─┬▶ _router (_routes, _session, _retry) ───────────────┬▶ _store ─▶ stores
                           └▶ _atomic, _lock, _subscriptions ─▶ _gateway ────────┘
"""

from skerry._async_client import AsyncClient
from skerry._atomic import AsyncAtomic, AtomicResult, HeldLock
from skerry._blocking import Atomic, Client, Lock, Subscription
from skerry._errors import (
    ClientClosedError,
    DeadlineExceededError,
    ErrorCode,
    FailedPreconditionError,
    InvalidArgumentError,
    KeyspaceNotFoundError,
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
from skerry._lock import AsyncLock
from skerry._subscriptions import AsyncSubscription, Change, ChangeBatch, RangeDeletion
from skerry._transport import Tls
from skerry._values import Counter, Entry, Raw, Text

__all__ = [
    "AsyncAtomic",
    "AsyncClient",
    "AsyncLock",
    "AsyncSubscription",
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
    "Lock",
    "LockLostError",
    "OverloadedError",
    "PermissionDeniedError",
    "QuotaExceededError",
    "RangeDeletion",
    "Raw",
    "SkerryError",
    "Subscription",
    "Text",
    "Tls",
    "UnauthenticatedError",
    "UnavailableError",
    "UndeterminedError",
    "UnreadableError",
]
