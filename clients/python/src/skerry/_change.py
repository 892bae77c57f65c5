"""Decodes the value of an update, and encodes its result so that only what the function has changed differs."""

import json
from typing import Any

from skerry._errors import SkerryError, invalid_argument
from skerry._values import COUNTER_TAG, JSON_TAG, TEXT_TAG, Counter, Entry, Raw, Text, dump_json, encode_value


class _NumberText(str):
    """A number of the stored JSON, as it is written there."""


class ValueChange:
    def __init__(self, entry: Entry | None) -> None:
        self._stored = None if entry is None else entry.raw
        # The floats that Python would write differently, by their id, which finds them wherever they are moved.
        self._texts: dict[int, tuple[float, str]] = {}
        self.old: Any = None if entry is None else self._decode(entry)

    def _decode(self, entry: Entry) -> Any:
        data, tag = entry._data, entry._tag
        try:
            if tag == JSON_TAG:
                parse_int = self._parse_int if b"-0" in data else None
                return json.loads(data.decode(), parse_float=self._parse_float, parse_int=parse_int)
            # A read replaces invalid characters, which an update must not write back.
            return data.decode() if tag == TEXT_TAG else entry.value
        except (ValueError, RecursionError) as cause:
            raise SkerryError("UNREADABLE", f"the value is not valid for its tag {tag}: read entry.raw") from cause

    def _parse_float(self, text: str) -> float:
        if repr(number := float(text)) != text:
            self._texts[id(number)] = number, text
        return number

    def _parse_int(self, text: str) -> float:
        return self._parse_float(text) if text == "-0" else int(text)

    def encode(self, value: object) -> object:
        """Returns what to put. A counter or a text stays one, although it was read as a plain int or str."""
        if (stored := self._stored) is None:
            return value
        if stored.tag == COUNTER_TAG and isinstance(value, float):
            message = f"the entry is a counter, so the function must return an int, not {value!r}"
            raise invalid_argument("value", "WRONG_TYPE", message)
        if stored.tag == COUNTER_TAG and isinstance(value, int) and not isinstance(value, bool):
            return Counter(value)
        if stored.tag == TEXT_TAG and isinstance(value, str):
            return Text(value)
        if not self._texts:
            return value
        old = json.loads(stored.data.decode(), parse_float=_NumberText)
        return Raw(*encode_value(value, lambda new: self._dump(new, old)))

    def _dump(self, value: object, old: object) -> str:
        """`old` is what was stored in the same place. An equal float there is unchanged, even if it is a copy."""
        if isinstance(value, float):
            if id(value) in self._texts:
                return self._texts[id(value)][1]
            if isinstance(old, _NumberText) and repr(float(old)) == repr(value):
                return old
        elif isinstance(value, dict):
            fields = old if isinstance(old, dict) else {}
            members = [f"{dump_json(name)}:{self._dump(item, fields.get(name))}" for name, item in value.items()]
            return "{" + ",".join(members) + "}"
        elif isinstance(value, (list, tuple)):
            elements = iter(old if isinstance(old, list) else ())
            return "[" + ",".join([self._dump(item, next(elements, None)) for item in value]) + "]"
        return dump_json(value)
