"""Django's cache in database 1, used by concurrent threads, beside another program's key in database 0."""

import time

from django.conf import settings
from django.core.cache import cache
from redis import Redis

from support import URL, Progress, in_threads, lost_requests, retrying, scaled

THREADS = 8

settings.configure(
    CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": f"{URL}/1"}}
)
other_program = Redis.from_url(f"{URL}/0")
other_program.set("other", "kept")
rounds = scaled(250)
progress = Progress(THREADS * rounds)

assert cache.add("visits", 0, timeout=None) and not cache.add("visits", 1)
cache.set("brief", 1, timeout=1)
expired_at = time.monotonic() + 1.1


def serve(thread):
    for number in range(rounds):
        key, page = f"page:{thread}:{number}", {"title": f"Page {number}", "body": "text " * 200}
        assert retrying(lambda: cache.get_or_set(key, page, timeout=3600)) == page
        assert retrying(lambda: cache.touch(key, 7200))
        retrying(lambda: cache.incr("visits"))
        progress.add()


in_threads(THREADS, serve)
pages = [f"page:{thread}:{number}" for thread in range(THREADS) for number in range(rounds)]
assert len(retrying(lambda: cache.get_many(pages))) == len(pages), "every acknowledged write is kept"
# An increment whose reply was lost may have been applied before it was repeated.
assert 0 <= retrying(lambda: cache.get("visits")) - len(pages) <= len(lost_requests)

many = {f"item:{number}": number for number in range(scaled(5000))}
retrying(lambda: cache.set_many(many, timeout=3600))
assert retrying(lambda: cache.get_many(many)) == many
retrying(lambda: cache.delete_many(many))
assert retrying(lambda: cache.get_many(many)) == {}

time.sleep(max(expired_at - time.monotonic(), 0))
assert retrying(lambda: cache.get("brief")) is None
retrying(cache.clear)
assert retrying(lambda: cache.get_many(pages)) == {}
assert retrying(lambda: other_program.get("other")) == b"kept"
print(f"{len(pages)} pages and {len(many)} items cached, {len(lost_requests)} requests repeated")
