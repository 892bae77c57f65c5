"""A lease that is held keeps its entries, also if the response to a rewrite is late or lost."""

import asyncio
from typing import Any

import pytest
from clusters import raises

import skerry
from skerry import _limits as limits
from skerry._proto import gateway_pb2 as pb
from skerry._rewrites import Rewrites
from skerry._runtime import now


async def start_rewrite(
    kv: skerry.AsyncClient, lease: skerry.AsyncLease, key: str, monkeypatch: pytest.MonkeyPatch
) -> tuple[asyncio.Task[int], asyncio.Future[None]]:
    """Returns a rewrite that has been applied, and a future for which its response waits."""
    await kv.put(key, "old", lease=lease)
    execute, is_applied, response = kv._router.execute, asyncio.Event(), asyncio.get_running_loop().create_future()

    async def delay(*call: Any) -> Any:
        monkeypatch.undo()
        result = await execute(*call)
        is_applied.set()
        await response
        return result

    monkeypatch.setattr(kv._router, "execute", delay)
    rewrite = asyncio.create_task(kv.put(key, "new", lease=lease))
    await is_applied.wait()
    return rewrite, response


@pytest.mark.parametrize("ending", ["timeout", "cancellation", "other error"])
async def test_a_rewrite_with_an_unknown_outcome_stays_in_its_lease_if_it_is_repeated(
    kv: skerry.AsyncClient, monkeypatch: pytest.MonkeyPatch, ending: str
) -> None:
    key = f"rewritten/{ending}"
    async with kv.lease(600) as lease:
        rewrite, response = await start_rewrite(kv, lease, key, monkeypatch)
        await lease._keeper._renew()
        if ending == "timeout":
            response.set_exception(skerry.SkerryError("UNDETERMINED", "no response", may_be_applied=True))
        elif ending == "other error":
            response.set_exception(skerry.SkerryError("ABORTED", "it does not say that it may be applied"))
        else:
            rewrite.cancel()
        await asyncio.gather(rewrite, return_exceptions=True)
        safe_until = lease._keeper._safe_until
        await lease._keeper._renew()
        assert lease._keeper._safe_until == safe_until
        assert lease._keeper._find_next_renewal() > now()
        revision = await kv.put(key, "new", lease=lease)
        assert [one.revision for one in lease._keeper._list_entries()] == [revision]
        assert lease._keeper._safe_until > safe_until
        assert lease.held
    assert await kv.get(key) is None


@pytest.mark.parametrize(("value", "ttl"), [("other", 600), ("new", None)])
async def test_the_entry_of_another_writer_leaves_the_lease(
    kv: skerry.AsyncClient, monkeypatch: pytest.MonkeyPatch, value: str, ttl: int | None
) -> None:
    key = f"replaced/{value}"
    async with kv.lease(600) as lease:
        rewrite, response = await start_rewrite(kv, lease, key, monkeypatch)
        response.set_exception(skerry.SkerryError("UNDETERMINED", "no response", may_be_applied=True))
        with raises("UNDETERMINED", may_be_applied=True):
            await rewrite
        await kv.put(key, value, ttl=ttl)
        await lease._keeper._renew()
        assert (lease.held, lease._keeper._list_entries()) == (True, [])
    assert await kv.get(key) is not None


async def test_an_equal_value_is_neither_renewed_nor_deleted_and_its_deadline_keeps_running(
    kv: skerry.AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with kv.lease(600) as lease:
        rewrite, response = await start_rewrite(kv, lease, "equal value", monkeypatch)
        response.set_exception(skerry.SkerryError("UNDETERMINED", "no response", may_be_applied=True))
        with raises("UNDETERMINED", may_be_applied=True):
            await rewrite
        revision = await kv.put("equal value", "later", lease=lease)
        # The stores see no difference between this and the late arrival of the first rewrite.
        await kv.put("equal value", "new", ttl=600)
        written = await kv.get("equal value")
        await lease._keeper._renew()
        assert [one.revision for one in lease._keeper._list_entries()] == [revision]
    entry = await kv.get("equal value")
    assert entry is not None
    assert written is not None
    assert (entry.revision, entry.expires_at) == (written.revision, written.expires_at)


def test_too_many_failed_writes_may_have_written_any_value() -> None:
    rewrites, entry = Rewrites(), pb.Entry(value=b"other", expires_at_ms=1)
    for at in range(limits.LEASE_UNCONFIRMED_WRITES_MAX + 1):
        assert not rewrites.may_have_written(entry)
        rewrites.add_unconfirmed(str(at).encode(), 0)
    assert rewrites.may_have_written(entry)
