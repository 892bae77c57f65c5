"""Ships the orders that orders.ts has accepted, until it is stopped. See README.md."""

import os
from typing import Any

import skerry


def mark_shipped(order: Any) -> Any:
    """A message can be delivered twice, so repeating this must be harmless."""
    return {**order, "status": "shipped"}


with skerry.Client(os.environ.get("SKERRY_PLACEMENT", "127.0.0.1:4000")) as kv:

    def ship(message: skerry.Message) -> None:
        kv.update(("order", message.value), mark_shipped)
        print(f"shipped {message.value}", flush=True)

    kv.queue("shipments").consume(ship)
