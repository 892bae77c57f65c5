"""A write that keeps the expiry of a leased entry inherits its lease.

The lease may not know yet that the entry was replaced, so the write reads the entry first, and commits only if the
entry still has that revision. It then sets the lease's TTL, because steady writes would make every renewal miss the
current revision.
"""

from skerry._gateway import Gateway
from skerry._lease import BaseLease, LeasedPut
from skerry._proto import gateway_pb2 as pb
from skerry._values import COUNTER_TAG


def keeps_expiry(mutation: pb.Mutation) -> bool:
    return mutation.keep_expiry or (mutation.HasField("increment") and not mutation.ttl_ms)


def may_be_leased(gateway: Gateway, key: bytes) -> bool:
    return any(keeper.may_hold(key) for keeper in gateway.keepers)


async def find_lease(gateway: Gateway, key: bytes, entry: pb.Entry, deadline: float) -> BaseLease | None:
    """Returns the lease that holds an entry that was read."""
    for keeper in list(gateway.keepers):
        if entry.revision and keeper.may_hold(key) and await keeper.holds(key, entry, deadline):
            return BaseLease(keeper)
    return None


def inherit(mutation: pb.Mutation, lease: BaseLease, is_inherited: bool = True) -> LeasedPut:
    """Changes the mutation so that it keeps its entry in the lease."""
    mutation.ttl_ms, mutation.keep_expiry = lease._keeper.ttl_ms, False
    return LeasedPut(lease, mutation.put, COUNTER_TAG if mutation.HasField("increment") else mutation.tag, is_inherited)
