"""Real clusters, which test/clients/python_cluster.ts runs, and helpers that all tests share."""

import asyncio
import json
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

import skerry

REPOSITORY = Path(__file__).resolve().parents[3]
VECTORS = json.loads((REPOSITORY / "clients" / "vectors.json").read_text("utf-8"))
# It only detects a hang, and is far above what any call takes on a busy machine.
TIMEOUT = 120


class Cluster:
    def __init__(self, *arguments: str) -> None:
        program = REPOSITORY / "dist" / "test" / "clients" / "python_cluster.js"
        self._process = subprocess.Popen(
            ["node", program, *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        self.settings = self._read()
        self.placement: str = self.settings["SKERRY_PLACEMENT"]

    def _read(self) -> Any:
        assert self._process.stdout is not None
        line = self._process.stdout.readline()
        assert line, "the cluster has exited; has `npm run build` been run?"
        return json.loads(line)

    def run(self, action: str, argument: object = "") -> Any:
        print(action, argument, file=self._process.stdin, flush=True)
        return self._read()

    async def act(self, action: str, argument: object = "") -> Any:
        return await asyncio.to_thread(self.run, action, argument)

    def find_gateway(self, client: skerry.AsyncClient) -> int:
        """Returns the index of the store that serves the client's Gateway calls."""
        store = client._gateway._current()
        assert store is not None
        return list(self.settings["stores"]).index(store.address)

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.communicate()


@contextmanager
def raises(code: str, reason: str | None = None, *, may_be_applied: bool = False, match: str = "") -> Iterator[None]:
    with pytest.raises(skerry.SkerryError, match=match or None) as caught:
        yield
    assert (caught.value.code, caught.value.may_be_applied) == (code, may_be_applied), caught.value
    assert reason in (None, caught.value.reason)


async def eventually(condition: Callable[[], object]) -> None:
    for _ in range(TIMEOUT * 100):
        if condition():
            return
        await asyncio.sleep(0.01)
    pytest.fail("the condition never came true")


async def read(client: skerry.AsyncClient, key: skerry.Key) -> Any:
    entry = await client.get(key)
    assert entry is not None
    return entry.value
