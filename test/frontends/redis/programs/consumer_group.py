"""A stream with one producer and a group of consumers, which take over the entries of a crashed consumer."""

from redis import Redis

from support import URL, Progress, in_threads, lost_requests, retrying, scaled

CONSUMERS = 4
BATCH = 10
ABANDONED_MS = 5000

total = scaled(10_000)
progress = Progress(total)
handled = {}
client = Redis.from_url(URL, decode_responses=True)
client.xgroup_create("orders", "billing", id="0", mkstream=True)


def produce(numbers):
    pipeline = client.pipeline(transaction=False)
    for number in numbers:
        pipeline.xadd("orders", {"number": number})
    pipeline.execute()


def read(consumer):
    reply = client.xreadgroup("billing", consumer, {"orders": ">"}, count=BATCH, block=500)
    return reply[0][1] if reply else []


def consume(consumer):
    while progress.done < total or retrying(lambda: client.xinfo_groups("orders"))[0]["lag"] > 0 or is_pending():
        entries = retrying(lambda: read(consumer))
        entries = entries or retrying(lambda: client.xautoclaim("orders", "billing", consumer, ABANDONED_MS))[1]
        progress.add(sum(handled.setdefault(int(fields["number"]), fields) is fields for _, fields in entries))
        if entries:
            retrying(lambda: client.xack("orders", "billing", *(entry_id for entry_id, _ in entries)))


def is_pending():
    return retrying(lambda: client.xpending("orders", "billing"))["pending"] > 0


def work(thread):
    if thread < CONSUMERS:
        consume(f"consumer-{thread}")
        return
    for start in range(BATCH, total, BATCH):
        retrying(lambda: produce(range(start, min(start + BATCH, total))))


produce(range(BATCH))
assert len(read("crashed")) == BATCH
in_threads(CONSUMERS + 1, work)

assert sorted(handled) == list(range(total))
[group] = retrying(lambda: client.xinfo_groups("orders"))
assert (group["pending"], group["lag"]) == (0, 0), group
# A batch whose replies were lost may have been added before it was repeated.
assert 0 <= retrying(lambda: client.xlen("orders")) - total <= BATCH * len(lost_requests)
print(f"{total} entries handled, {len(lost_requests)} requests repeated")
