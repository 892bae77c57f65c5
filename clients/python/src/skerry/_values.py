"""Entries, and the encoding of their values. A tag that is stored with each value names its encoding."""

import enum
import json
import re
import struct
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from skerry._errors import SkerryError, invalid_argument
from skerry._keys import Key, decode_key
from skerry._limits import VALUE_BYTES_MAX
from skerry._proto import gateway_pb2

BYTES_TAG, JSON_TAG, TEXT_TAG, COUNTER_TAG = 0, 1, 2, 4
_ROW = struct.Struct(">xBQ")
_EXPIRING_ROW = struct.Struct(">xBQQ")
_INT64 = struct.Struct(">q")
# Unlike a plain object, this stays the same in a copy or a pickle of an entry. No value decodes to it.
_UNDECODED: Any = Ellipsis
_SCALARS = frozenset({str, int, float, bool, type(None)})
_CONTAINERS = frozenset({dict, list, tuple})
_SURROGATE_PAIR = re.compile("[\ud800-\udbff][\udc00-\udfff]")
dump_json = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode


@dataclass(frozen=True, slots=True)
class Text:
    """A value that is stored as plain UTF-8 instead of JSON. It is read as a str."""

    value: str


@dataclass(frozen=True, slots=True)
class Counter:
    """A value that is stored as a counter, which increment() can change. It is read as an int."""

    value: int


@dataclass(frozen=True, slots=True)
class Raw:
    """A value in its stored form. The tags 16 to 255 are free for your own encodings."""

    data: bytes
    tag: int


class Entry:
    """A key with its value. Both are decoded on access, so an unreadable entry does not end an iteration."""

    __slots__ = ("_data", "_expires_at_ms", "_tag", "_value", "raw_key", "revision")

    def __init__(self, raw_key: bytes, data: bytes, tag: int, revision: int, expires_at_ms: int) -> None:
        self.raw_key = raw_key
        self.revision = revision
        """It is higher than the revision of any earlier write to the key."""
        self._data = data
        self._tag = tag
        self._expires_at_ms = expires_at_ms
        self._value = _UNDECODED

    @property
    def key(self) -> Key:
        return decode_key(self.raw_key)

    @property
    def value(self) -> Any:
        """Decoded JSON, bytes, a str for text, or an int for a counter. Other encodings raise UNREADABLE."""
        if self._value is _UNDECODED:
            self._value = decode_value(self._data, self._tag)
        return self._value

    @property
    def raw(self) -> Raw:
        return Raw(self._data, self._tag)

    @property
    def expires_at(self) -> float | None:
        """The expiry in seconds since the Unix epoch, or None if the entry does not expire."""
        return self._expires_at_ms / 1000 or None

    def __repr__(self) -> str:
        try:
            content = f"key={self.key!r}, value={self.value!r}"
        except SkerryError:
            content = f"raw_key={self.raw_key!r}, raw={self.raw!r}"
        return f"Entry({content}, revision={self.revision}, expires_at={self.expires_at})"


def entry_from_row(raw_key: bytes, row: bytes) -> Entry:
    """Reads the row format of the batch stream, which ValueResult in kv.proto describes."""
    if row[0] == 1:
        tag, revision = _ROW.unpack_from(row)
        return Entry(raw_key, row[_ROW.size :], tag, revision, 0)
    if row[0] == 2:
        return Entry(raw_key, row[_EXPIRING_ROW.size :], *_EXPIRING_ROW.unpack_from(row))
    raise SkerryError("INTERNAL", f"a store sent a row with the unknown layout {row[0]}: upgrade the client")


def message_from_row(raw_key: bytes, row: bytes) -> gateway_pb2.Entry:
    entry = entry_from_row(raw_key, row)
    return gateway_pb2.Entry(
        key=raw_key, value=entry._data, tag=entry._tag, revision=entry.revision, expires_at_ms=entry._expires_at_ms
    )


def entry_from_message(entry: gateway_pb2.Entry, has_value: bool = True) -> Entry:
    result = Entry(entry.key, entry.value, entry.tag, entry.revision, entry.expires_at_ms)
    if not has_value:
        result._value = None
    return result


def encode_counter(value: int, field: str) -> bytes:
    if not isinstance(value, int) or isinstance(value, bool):
        raise invalid_argument(field, "WRONG_TYPE", f"{field} must be an int, not {type(value).__name__}")
    if not -(2**63) <= value < 2**63:
        raise invalid_argument(field, "OUT_OF_RANGE", f"{field} must fit into a signed 64-bit integer")
    return _INT64.pack(value)


def decode_counter(data: bytes) -> int:
    value: int = _INT64.unpack(data)[0]
    return value


def encode_value(value: object, dump: Callable[[object], str] = dump_json) -> tuple[bytes, int]:
    """Returns the stored bytes and the tag."""
    try:
        data, tag = _encode(value, dump)
    except (TypeError, ValueError, RecursionError) as cause:
        message = f"the value cannot be encoded: {cause}; pass bytes, or convert it to the types of JSON"
        raise invalid_argument("value", "CODEC", message) from cause
    if len(data) > VALUE_BYTES_MAX:
        message = f"the value has {len(data)} bytes, and at most {VALUE_BYTES_MAX} are allowed: divide it among keys"
        raise invalid_argument("value", "VALUE_TOO_LARGE", message)
    return data, tag


def encode_json(value: object) -> str:
    data, tag = encode_value(value)
    if tag != JSON_TAG:
        raise invalid_argument("value", "CODEC", "the value of a lock must be one that json.dumps() accepts")
    return data.decode()


def _encode(value: object, dump: Callable[[object], str]) -> tuple[bytes, int]:
    if isinstance(value, (bytes, bytearray, memoryview)):
        if type(value) is not bytes:
            _check_subclass(value)
        return bytes(value), BYTES_TAG
    if isinstance(value, Text):
        _check_complete(value.value)
        return str.encode(value.value), TEXT_TAG
    if isinstance(value, Counter):
        return encode_counter(value.value, "value"), COUNTER_TAG
    if isinstance(value, Raw):
        if not isinstance(value.data, bytes) or not isinstance(value.tag, int) or not 0 <= value.tag <= 255:
            raise invalid_argument("value", "OUT_OF_RANGE", "a Raw value needs bytes and a tag from 0 to 255")
        return value.data, value.tag
    if value is None:
        raise invalid_argument("value", "VALUE_MISSING", "None cannot be stored: call delete() to remove an entry")
    text = dump(value)
    _check_complete(value)
    try:
        return text.encode(), JSON_TAG
    except UnicodeEncodeError:
        if _SURROGATE_PAIR.search(text):
            raise ValueError("a str has two surrogates that would be read back as one character") from None
        # JavaScript strings can contain unpaired surrogates, which become JSON escapes here too.
        return text.encode(errors="backslashreplace"), JSON_TAG


def _check_complete(value: object) -> None:
    """Raises TypeError if JSON holds only a part of a value that the encoder has accepted, and so has no cycle."""
    unvisited = [] if type(value) in _SCALARS else [value]
    while unvisited:
        part = unvisited.pop()
        if type(part) not in _CONTAINERS:
            _check_subclass(part)
        if isinstance(part, dict):
            for key in part:
                if type(key) is not str:
                    if not isinstance(key, str):
                        raise TypeError(f"the key {key!r} of a dict would be read back as a str")
                    _check_subclass(key)
            unvisited += [item for item in part.values() if type(item) not in _SCALARS]
        elif isinstance(part, (list, tuple)):
            unvisited += [item for item in part if type(item) not in _SCALARS]


def _check_subclass(value: object) -> None:
    """An instance is stored as its base class, so it must have no other state. An enum declares its value."""
    kind = type(value)
    if not isinstance(value, enum.Enum) and (
        object.__getstate__(value) is not None
        # A tuple such as time.struct_time has more fields than items.
        or getattr(kind, "n_fields", 0) != getattr(kind, "n_sequence_fields", 0)
        # A dict with several values for a key shows only one of them.
        or (isinstance(value, dict) and dict(value.items()) != dict(dict.items(value)))
    ):
        raise TypeError(f"a {kind.__name__} has attributes or items that would be lost")


def decode_value(data: bytes, tag: int) -> object:
    if tag == BYTES_TAG:
        return data
    try:
        if tag == JSON_TAG:
            return json.loads(data.decode())
        if tag == TEXT_TAG:
            return data.decode(errors="replace")
        if tag == COUNTER_TAG:
            return decode_counter(data)
    except (ValueError, RecursionError, struct.error) as cause:
        raise SkerryError("UNREADABLE", f"the value is not valid for its tag {tag}: read entry.raw") from cause
    raise SkerryError("UNREADABLE", f"this client cannot decode a value with the tag {tag}: read entry.raw")
