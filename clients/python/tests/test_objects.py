"""Entries, values and errors as Python objects."""

import copy
import pickle

import pytest
from clusters import REPOSITORY, raises

import skerry
from skerry._values import encode_value


def test_copies_of_an_entry_keep_its_value() -> None:
    entry = skerry.Entry(b"a", *encode_value(False), 1, 0)
    for duplicate in (copy.copy(entry), copy.deepcopy(entry), pickle.loads(pickle.dumps(entry))):
        assert duplicate.value is False


@pytest.mark.parametrize("value", [{1: "a", "1": "b"}, [{"a": ({None: 1, "null": 2},)}]])
def test_keys_that_json_would_merge_are_rejected(value: object) -> None:
    with raises("INVALID_ARGUMENT", "CODEC"):
        encode_value(value)


def test_keys_that_would_become_strings_are_rejected() -> None:
    with pytest.raises(skerry.InvalidArgumentError, match="the key 200"):
        encode_value({"a": {200: 3}})


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (skerry.SkerryError("SERVER_BUSY", "", retryable=True), skerry.OverloadedError),
        (skerry.SkerryError(code="UNREADABLE", message=""), skerry.UnreadableError),
        (skerry.SkerryError("CLIENT_CLOSED", "", may_be_applied=True), skerry.UndeterminedError),
        (skerry.SkerryError("ABORTED", "", details={"reason": "LOCK_LOST"}), skerry.LockLostError),
        (skerry.SkerryError("INTERNAL", ""), skerry.SkerryError),
    ],
)
def test_errors_have_their_class_also_after_pickling(error: skerry.SkerryError, expected: type) -> None:
    duplicate = pickle.loads(pickle.dumps(error))
    assert (type(error), type(duplicate), vars(duplicate)) == (expected, expected, vars(error))


@pytest.mark.parametrize("client", ["go", "python"])
def test_the_clients_have_the_licence_of_the_project(client: str) -> None:
    assert (REPOSITORY / "clients" / client / "LICENSE").read_bytes() == (REPOSITORY / "LICENSE").read_bytes()
