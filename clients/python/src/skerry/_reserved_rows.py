"""The rows of locks and queues, which all clients share. A test compares them with clients/vectors.json."""

import itertools
import os

from skerry._keys import decode_key, encode_key
from skerry._limits import NOTIFICATION_TTL_MS
from skerry._proto.gateway_pb2 import Mutation, NewMessage

_MESSAGE_FORMAT = 1
_message_numbers = itertools.count(1)


def _to_parts(name: bytes) -> bytes:
    key = decode_key(name)
    return (name if isinstance(key, tuple) else encode_key((key,)))[1:]


def encode_lock_key(name: bytes) -> bytes:
    return b"\xfa" + _to_parts(name)


def create_message_id() -> bytes:
    """It begins with a counter, so that the messages of one millisecond keep their order."""
    return next(_message_numbers).to_bytes(6, "big") + os.urandom(10)


def encode_message(message: NewMessage, message_id: bytes, now_ms: int) -> tuple[Mutation, Mutation]:
    """Returns the row of a message, and the one that wakes the consumers of its queue."""
    prefix = b"\xfc\x02{\x00\x01" + _to_parts(message.queue) + b"\x01\x02}\x00\x01"
    key = prefix + b"m" + (now_ms + message.delay_ms).to_bytes(8, "big") + message_id
    # A new message has no lease, no failures and no error text.
    header = bytes((_MESSAGE_FORMAT, 0, message.tag)) + bytes(4) + now_ms.to_bytes(6, "big") + bytes(2)
    notification = Mutation(key=prefix + b"n" + message_id[-1:], put=b"", ttl_ms=NOTIFICATION_TTL_MS)
    return Mutation(key=key, put=header + message.value), notification
