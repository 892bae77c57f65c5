"""The order-preserving encoding of keys, and their hash. See "Keys" in docs/internals/protocol.md."""

import math
import struct
from binascii import crc_hqx
from dataclasses import dataclass
from typing import TypeAlias

from skerry._errors import SkerryError, invalid_argument
from skerry._limits import BIGINT_BYTES_MAX, KEY_BYTES_MAX


@dataclass(frozen=True, order=True, slots=True)
class BigInt:
    """A part of a tuple key that is a bigint in JavaScript. `BigInt(7)` and `7` are different parts."""

    value: int


# These two are public. A `type` statement would break isinstance() and typing.get_args() on them.
KeyPart: TypeAlias = str | bytes | bool | int | float | BigInt  # noqa: UP040
Key: TypeAlias = str | bytes | tuple[KeyPart, ...]  # noqa: UP040

_EXACT_INTEGER_MAX = 2**53
_SIGN_BIT = 1 << 63
_ALL_BITS = (1 << 64) - 1
_OPENING_BRACE = ord("{")
_DOUBLE = struct.Struct(">d")


def encode_key(key: Key) -> bytes:
    if isinstance(key, str):
        encoded = key.encode() if key.isascii() else _encode_text(key)
    elif isinstance(key, tuple):
        encoded = b"\xf9" + b"\x01".join([_encode_part(part) for part in key]) if key else b""
    elif isinstance(key, bytes):
        encoded = b"\xf8" + key
    else:
        message = f"a key must be a str, bytes or a tuple such as ('user', 7), not {type(key).__name__}"
        raise invalid_argument("key", "WRONG_TYPE", message)
    if not encoded:
        raise invalid_argument("key", "KEY_EMPTY", "a key must not be an empty string or an empty tuple")
    if len(encoded) > KEY_BYTES_MAX:
        message = f"the key has {len(encoded)} bytes, and at most {KEY_BYTES_MAX} are allowed: use a hash of it"
        raise invalid_argument("key", "KEY_TOO_LARGE", message)
    return encoded


def encode_prefix(prefix: Key) -> bytes:
    """A tuple selects only the tuples that extend it, so the empty one selects all tuples."""
    if isinstance(prefix, tuple):
        return encode_key(prefix) + b"\x01" if prefix else b"\xf9"
    return encode_key(prefix)


def hash_prefix(encoded: bytes) -> bytes:
    """Returns the two bytes that precede a key in a hash keyspace."""
    if _OPENING_BRACE in encoded:
        start = encoded.index(_OPENING_BRACE) + 1
        if (end := encoded.find(b"}", start)) > start:
            encoded = encoded[start:end]
    crc = crc_hqx(encoded, 0)
    return ((crc & 0x3FFF) << 2 | crc >> 14).to_bytes(2, "big")


def _encode_text(text: str) -> bytes:
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise invalid_argument("key", "NOT_UNICODE", "a string in a key contains a surrogate: use bytes") from None


def _encode_part(part: KeyPart) -> bytes:
    if isinstance(part, str):
        return b"\x02" + _encode_text(part).replace(b"\x00", b"\x00\xff") + b"\x00"
    if isinstance(part, bool):
        return b"\x06" if part else b"\x05"
    if isinstance(part, (int, float)):
        return b"\x03" + _encode_number(part)
    if isinstance(part, bytes):
        return b"\x01" + part.replace(b"\x00", b"\x00\xff") + b"\x00"
    if isinstance(part, BigInt) and isinstance(part.value, int):
        return b"\x04" + _encode_bigint(part.value)
    message = f"a key part must be a str, bytes, a bool, an int, a float or a BigInt(int), not {type(part).__name__}"
    raise invalid_argument("key", "WRONG_TYPE", message)


def _encode_number(number: float) -> bytes:
    if isinstance(number, int) and abs(number) > _EXACT_INTEGER_MAX:
        message = "an int in a key is stored as a double, which is exact only up to 2**53: wrap it in skerry.BigInt"
        raise invalid_argument("key", "OUT_OF_RANGE", message)
    if math.isnan(number):
        raise invalid_argument("key", "OUT_OF_RANGE", "a key must not contain NaN")
    bits = int.from_bytes(_DOUBLE.pack(number or 0.0), "big")
    return (bits ^ (_ALL_BITS if number < 0 else _SIGN_BIT)).to_bytes(8, "big")


def _encode_bigint(value: int) -> bytes:
    length = (value.bit_length() + 7) // 8
    if length > BIGINT_BYTES_MAX:
        raise invalid_argument("key", "OUT_OF_RANGE", f"a BigInt in a key must have at most {BIGINT_BYTES_MAX} bytes")
    if value < 0:
        return bytes([0x80 - length]) + ((1 << 8 * length) - 1 + value).to_bytes(length, "big")
    return bytes([0x80 + length]) + value.to_bytes(length, "big")


def decode_key(encoded: bytes) -> Key:
    try:
        if encoded.startswith(b"\xf8"):
            return encoded[1:]
        if not encoded.startswith(b"\xf9"):
            return encoded.decode()
        parts, at = [], 0
        while at < len(encoded):
            if at > 0 and encoded[at] != 1:
                raise ValueError("a separator is missing")
            part, at = _decode_part(encoded, at + 1)
            parts.append(part)
        return tuple(parts)
    except (ValueError, IndexError) as cause:
        raise SkerryError("UNREADABLE", "the key was written in another encoding: read its raw_key") from cause


def _decode_part(encoded: bytes, at: int) -> tuple[KeyPart, int]:
    """Returns the part that begins at an offset, and the offset of its end."""
    code, at = encoded[at], at + 1
    if code in (1, 2):
        end = encoded.index(0, at)
        while encoded[end + 1 : end + 2] == b"\xff":
            end = encoded.index(0, end + 2)
        content = encoded[at:end].replace(b"\x00\xff", b"\x00")
        return content if code == 1 else content.decode(), end + 1
    if code == 3:
        bits = _read_integer(encoded, at, 8)
        number: float = _DOUBLE.unpack((bits ^ (_SIGN_BIT if bits & _SIGN_BIT else _ALL_BITS)).to_bytes(8, "big"))[0]
        return int(number) if number.is_integer() and abs(number) <= _EXACT_INTEGER_MAX else number, at + 8
    if code == 4:
        length = abs(encoded[at] - 0x80)
        value = _read_integer(encoded, at + 1, length)
        return BigInt(value if encoded[at] >= 0x80 else value + 1 - (1 << 8 * length)), at + 1 + length
    if code in (5, 6):
        return code == 6, at
    raise ValueError(f"a part has the unknown type {code}")


def _read_integer(encoded: bytes, at: int, length: int) -> int:
    if at + length > len(encoded):
        raise ValueError("a part is truncated")
    return int.from_bytes(encoded[at : at + length], "big")
