"""Reads that take several requests, inside and outside a transaction."""

import base64
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable

from skerry import _limits as limits
from skerry._arguments import to_whole_number
from skerry._errors import SkerryError, invalid_argument
from skerry._keys import Key, encode_key
from skerry._proto.gateway_pb2 import GetManyResponse, GetResponse, KeyRange, RangeRequest, RangeResponse
from skerry._values import Entry, entry_from_message


def encode_keys(keys: Iterable[Key]) -> list[bytes]:
    if isinstance(keys, (str, bytes, tuple)) or not isinstance(keys, Iterable):
        message = f"keys must be a list of keys, not {type(keys).__name__}: a str, bytes or a tuple is a single key"
        raise invalid_argument("keys", "WRONG_TYPE", message)
    return [encode_key(key) for key in keys]


def to_entry(result: GetResponse) -> Entry | None:
    return entry_from_message(result.entry) if result.HasField("entry") else None


async def read_many(read: Callable[[list[bytes]], Awaitable[GetManyResponse]], keys: list[bytes]) -> list[Entry | None]:
    """`read` returns the results of the first of its keys."""
    entries: list[Entry | None] = []
    while requested := keys[len(entries) : len(entries) + limits.REQUEST_KEYS_MAX]:
        results = (await read(requested)).results
        if not 0 < len(results) <= len(requested):
            raise SkerryError("INTERNAL", "the store returned the wrong number of entries")
        entries += map(to_entry, results)
    return entries


async def read_pages(
    read: Callable[[RangeRequest], Awaitable[RangeResponse]],
    selection: KeyRange,
    after: Key | None,
    limit: int | None,
    reverse: bool,
    keys_only: bool,
) -> AsyncGenerator[list[Entry]]:
    left = float("inf") if limit is None else to_whole_number(limit, "limit", 0)
    request = RangeRequest(
        range=selection,
        reverse=reverse,
        keys_only=keys_only,
        page_token="" if after is None else base64.urlsafe_b64encode(encode_key(after)).decode().rstrip("="),
    )
    while left > 0:
        request.limit = int(min(left, limits.RANGE_PAGE_ENTRIES))
        page = await read(request)
        yield [entry_from_message(entry, has_value=not keys_only) for entry in page.entries]
        left = left - len(page.entries) if page.next_page_token else 0
        request.page_token = page.next_page_token
