"""A lease that is held keeps its entries, also if the response to a rewrite is late or lost."""

import asyncio
from typing import Any

import pytest
from clusters import eventually, raises

import skerry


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


@pytest.mark.parametrize("ending", ["timeout", "cancellation"])
async def test_a_rewrite_with_an_unknown_outcome_stays_in_its_lease(
    kv: skerry.AsyncClient, monkeypatch: pytest.MonkeyPatch, ending: str
) -> None:
    key = f"rewritten/{ending}"
    async with kv.lease(600) as lease:
        rewrite, response = await start_rewrite(kv, lease, key, monkeypatch)
        await lease._keeper._renew()
        if ending == "timeout":
            response.set_exception(skerry.SkerryError("UNDETERMINED", "no response", may_be_applied=True))
        else:
            rewrite.cancel()
        await asyncio.gather(rewrite, return_exceptions=True)
        entry = await kv.get(key)
        assert entry is not None
        await eventually(lambda: [one.revision for one in lease._keeper._list_entries()] == [entry.revision])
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
        # A background renewal may have read the rewrite just before, and adopt it during the first of these.
        await lease._keeper._renew()
        await lease._keeper._renew()
        assert (lease.held, lease._keeper._list_entries()) == (True, [])
    assert await kv.get(key) is not None


async def test_a_rewrite_that_is_applied_after_a_later_one_stays_in_its_lease(
    kv: skerry.AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with kv.lease(600) as lease:
        rewrite, response = await start_rewrite(kv, lease, "overtaken", monkeypatch)
        response.set_exception(skerry.SkerryError("UNDETERMINED", "no response", may_be_applied=True))
        with raises("UNDETERMINED", may_be_applied=True):
            await rewrite
        await kv.put("overtaken", "later", lease=lease)
        # The stores see no difference between this and the late arrival of the first rewrite.
        revision = await kv.put("overtaken", "new", ttl=600)
        await lease._keeper._renew()
        await eventually(lambda: [one.revision for one in lease._keeper._list_entries()] == [revision])
    assert await kv.get("overtaken") is None
