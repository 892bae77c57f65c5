"""Entries, and the encoding of their values. A tag that is stored with each value names its encoding."""

import json
import struct
from dataclasses import dataclass
from typing import Any

from skerry._errors import SkerryError, invalid_argument
from skerry._keys import Key, decode_key
from skerry._limits import VALUE_BYTES_MAX
from skerry._proto import gateway_pb2

_BYTES, _JSON, _TEXT, _COUNTER = 0, 1, 2, 4
_ROW = struct.Struct(">xBQ")
_EXPIRING_ROW = struct.Struct(">xBQQ")
_INT64 = struct.Struct(">q")
# Unlike a plain object, this stays the same in a copy or a pickle of an entry. No value decodes to it.
_UNDECODED: Any = Ellipsis
_CONTAINERS = (dict, list, tuple)
_encode_json = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode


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


def encode_value(value: object) -> tuple[bytes, int]:
    """Returns the stored bytes and the tag."""
    try:
        data, tag = _encode(value)
    except (TypeError, ValueError, RecursionError) as cause:
        message = f"the value cannot be encoded: {cause}; pass bytes, or a value that json.dumps() accepts"
        raise invalid_argument("value", "CODEC", message) from cause
    if len(data) > VALUE_BYTES_MAX:
        message = f"the value has {len(data)} bytes, and at most {VALUE_BYTES_MAX} are allowed: divide it among keys"
        raise invalid_argument("value", "VALUE_TOO_LARGE", message)
    return data, tag


def keep_encoding(old: Entry | None, value: object) -> object:
    """A counter or a text stays one, although it was read as a plain int or str."""
    if old is not None and old._tag == _COUNTER and isinstance(value, int) and not isinstance(value, bool):
        return Counter(value)
    return Text(value) if old is not None and old._tag == _TEXT and isinstance(value, str) else value


def encode_json(value: object) -> str:
    data, tag = encode_value(value)
    if tag != _JSON:
        raise invalid_argument("value", "CODEC", "the value of a lock must be one that json.dumps() accepts")
    return data.decode()


def _encode(value: object) -> tuple[bytes, int]:
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value), _BYTES
    if isinstance(value, Text):
        return str.encode(value.value), _TEXT
    if isinstance(value, Counter):
        return encode_counter(value.value, "value"), _COUNTER
    if isinstance(value, Raw):
        if not isinstance(value.data, bytes) or not isinstance(value.tag, int) or not 0 <= value.tag <= 255:
            raise invalid_argument("value", "OUT_OF_RANGE", "a Raw value needs bytes and a tag from 0 to 255")
        return value.data, value.tag
    if value is None:
        raise invalid_argument("value", "VALUE_MISSING", "None cannot be stored: call delete() to remove an entry")
    # JavaScript strings can contain unpaired surrogates, which become JSON escapes here too.
    data = _encode_json(value).encode(errors="backslashreplace")
    _check_keys(value)
    return data, _JSON


def _check_keys(value: object) -> None:
    """JSON would turn the key 1 into "1", which can overwrite another item. `value` has no cycle."""
    unvisited = [value] if isinstance(value, _CONTAINERS) else []
    while unvisited:
        container = unvisited.pop()
        if isinstance(container, dict) and _has_colliding_keys(container):
            message = 'JSON would merge two keys of a dict, such as 1 and "1": use distinct strings'
            raise invalid_argument("value", "CODEC", message)
        items = container.values() if isinstance(container, dict) else container
        unvisited += [item for item in items if isinstance(item, _CONTAINERS)]


def _has_colliding_keys(items: dict[object, object]) -> bool:
    if all(isinstance(key, str) for key in items):
        return False
    return len(json.loads(_encode_json(dict.fromkeys(items)))) < len(items)


def decode_value(data: bytes, tag: int) -> object:
    if tag == _BYTES:
        return data
    try:
        if tag == _JSON:
            return json.loads(data.decode())
        if tag == _TEXT:
            return data.decode(errors="replace")
        if tag == _COUNTER:
            return decode_counter(data)
    except (ValueError, RecursionError, struct.error) as cause:
        raise SkerryError("UNREADABLE", f"the value is not valid for its tag {tag}: read entry.raw") from cause
    raise SkerryError("UNREADABLE", f"this client cannot decode a value with the tag {tag}: read entry.raw")
