from collections.abc import AsyncIterator, Iterator

import pytest
from clusters import TIMEOUT, Cluster
from fake_cluster import FakeCluster

import skerry


@pytest.fixture(scope="session")
def cluster() -> Iterator[Cluster]:
    """Three stores with the hash keyspace `default`, and the keyspace `ordered`, which keeps a history."""
    with Cluster() as started:
        yield started


@pytest.fixture
async def kv(cluster: Cluster) -> AsyncIterator[skerry.AsyncClient]:
    async with skerry.AsyncClient(cluster.placement, timeout=TIMEOUT) as client:
        yield client


@pytest.fixture
async def other(cluster: Cluster) -> AsyncIterator[skerry.AsyncClient]:
    """A second client of the keyspace of `kv`."""
    async with skerry.AsyncClient(cluster.placement, timeout=TIMEOUT) as client:
        yield client


@pytest.fixture
async def ordered(cluster: Cluster) -> AsyncIterator[skerry.AsyncClient]:
    async with skerry.AsyncClient(cluster.placement, keyspace="ordered", timeout=TIMEOUT) as client:
        yield client


@pytest.fixture
async def fake() -> AsyncIterator[FakeCluster]:
    async with FakeCluster() as started:
        yield started
