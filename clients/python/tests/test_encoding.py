import pickle
from datetime import timedelta
from typing import Any

import pytest
from clusters import VECTORS, raises

import skerry
from skerry._arguments import to_ttl_ms
from skerry._keys import decode_key, encode_key, encode_prefix, hash_prefix
from skerry._proto.gateway_pb2 import NewMessage
from skerry._reserved_rows import encode_lock_key, encode_message
from skerry._values import decode_value, encode_value


def to_key(vector: dict[str, Any]) -> Any:
    text = vector.get("value", "") * vector.get("repeat", 1)
    match vector["type"]:
        case "tuple":
            return tuple(map(to_key, vector["parts"]))
        case "bytes":
            return bytes.fromhex(text)
        case "number":
            return float(text)
        case "bigint":
            return skerry.BigInt(int(text))
    return {"string": text, "malformed_string": "\ud800", "boolean": text == "true"}[vector["type"]]


def test_keys_match_the_vectors() -> None:
    for vector in VECTORS["keys"] + VECTORS["aliases"]:
        assert encode_key(to_key(vector["key"])).hex() == vector["encoded"]
    for vector in VECTORS["keys"]:
        decoded = decode_key(bytes.fromhex(vector["encoded"]))
        assert decoded == to_key(vector["key"])
        assert encode_key(decoded).hex() == vector["encoded"]
    for vector in VECTORS["prefixes"]:
        assert encode_prefix(to_key(vector["key"])).hex() == vector["encoded"]


def test_invalid_keys_match_the_vectors() -> None:
    for vector in VECTORS["invalid_keys"]:
        with raises("INVALID_ARGUMENT", vector["reason"]):
            encode_key(to_key(vector["key"]))
    for vector in VECTORS["longest_keys"]:
        assert len(encode_key(to_key(vector["key"]))) == 4096
    for vector in VECTORS["unreadable_keys"]:
        with raises("UNREADABLE"):
            decode_key(bytes.fromhex(vector["encoded"]))


def test_locks_and_messages_match_the_vectors() -> None:
    for vector in VECTORS["names"]:
        name = encode_key(to_key(vector["key"]))
        message = NewMessage(queue=name, value=b"v", tag=2, delay_ms=5)
        row, notification = encode_message(message, b"0123456789abcdef", 1_700_000_000_000)
        assert [one.hex() for one in (encode_lock_key(name), row.key, row.put, notification.key)] == vector["rows"]
        assert notification.ttl_ms == vector["ttl"]


def test_hashes_match_the_vectors() -> None:
    for vector in VECTORS["hashes"]:
        assert hash_prefix(encode_key(to_key(vector["key"]))) == vector["hash"].to_bytes(2, "big")


def test_an_int_is_a_number_and_a_bool_is_not() -> None:
    assert encode_key((1,)) == encode_key((1.0,))
    assert len({encode_key((part,)) for part in (1, True, skerry.BigInt(1), 0, False)}) == 5
    assert repr(decode_key(encode_key((1.0, True, 1.5, -(2**53), 1e21)))) == f"(1, True, 1.5, {-(2**53)}, 1e+21)"
    for number in (2**53 + 1, -(2**53) - 1, 10**400):
        with raises("INVALID_ARGUMENT", "OUT_OF_RANGE", match="BigInt"):
            encode_key((number,))


@pytest.mark.parametrize("key", [7, None, ["user", 7], ("user", None)], ids=repr)
def test_a_key_of_another_type_is_rejected(key: Any) -> None:
    with raises("INVALID_ARGUMENT", "WRONG_TYPE"):
        encode_key(key)


def test_values_have_the_tags_of_the_javascript_codecs() -> None:
    assert encode_value(bytearray(b"a")) == (b"a", 0)
    assert encode_value({"é": [1, True, None]}) == ('{"é":[1,true,null]}'.encode(), 1)
    assert encode_value(skerry.Text("é")) == ("é".encode(), 2)
    assert encode_value(skerry.Counter(-2)) == (b"\xff" * 7 + b"\xfe", 4)
    assert encode_value(skerry.Raw(b"a", 16)) == (b"a", 16)
    for value in ("", 0, False, b"", "\\\ud800"):
        assert repr(decode_value(*encode_value(value))) == repr(value)


def test_a_value_that_cannot_be_stored_is_rejected() -> None:
    cyclic: list[object] = []
    cyclic.append(cyclic)
    for value in (None, float("nan"), {1, 2}, [b"a"], cyclic, skerry.Counter(2**63), bytes(8 * 2**20 + 1)):
        with raises("INVALID_ARGUMENT"):
            encode_value(value)


def test_a_ttl_never_rounds_to_no_expiry() -> None:
    assert [to_ttl_ms(ttl) for ttl in (None, 0.0001, 2, timedelta(minutes=1))] == [0, 1, 2000, 60_000]
    invalid: list[Any] = [0, -1, float("nan"), float("inf"), "60", True]
    for ttl in invalid:
        with raises("INVALID_ARGUMENT"):
            to_ttl_ms(ttl)


def test_an_error_survives_the_return_from_a_worker_process() -> None:
    error = pickle.loads(pickle.dumps(skerry.SkerryError("UNDETERMINED", "text", may_be_applied=True)))
    assert (str(error), error.may_be_applied) == ("UNDETERMINED: text", True)


def test_wrong_settings_are_rejected_before_connecting() -> None:
    addresses: list[Any] = ["", [], None, "127.0.0.1", "http://127.0.0.1:1", "127.0.0.1:65536"]
    for placement in addresses:
        with raises("INVALID_ARGUMENT", match="host:port"):
            skerry.AsyncClient(placement)
    settings: list[dict[str, Any]] = [
        {"token": "two\nlines"},
        {"tls": "ca.pem"},
        {"tls": skerry.Tls(ca="missing.pem")},
        {"tls": skerry.Tls(ca=b"text")},
        {"tls": skerry.Tls(cert="user.pem")},
        {"timeout": 0},
        {"keyspace": ""},
    ]
    for setting in settings:
        with raises("INVALID_ARGUMENT"):
            skerry.AsyncClient("127.0.0.1:1", **setting)
