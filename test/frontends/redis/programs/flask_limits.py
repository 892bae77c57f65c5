"""Flask-Limiter: concurrent requests exceed one shared limit, under each strategy."""

from flask import Flask
from flask_limiter import Limiter

from support import URL, Progress, in_threads, lost_requests, retrying, scaled

THREADS = 8
STRATEGIES = ["fixed-window", "moving-window", "sliding-window-counter"]

requests_each = scaled(150)
# The limit is reached after the store has been killed.
limit = THREADS * requests_each * 3 // 4
progress = Progress(THREADS * requests_each)


def create_app(strategy):
    app = Flask(strategy)
    app.testing = True
    limiter = Limiter(lambda: strategy, app=app, storage_uri=URL, strategy=strategy)
    app.add_url_rule("/", "index", limiter.limit(f"{limit} per day")(lambda: "ok"))
    return app, limiter


apps = [create_app(strategy) for strategy in STRATEGIES]


def browse(_thread):
    statuses = []
    for _ in range(requests_each):
        statuses.append([retrying(lambda: app.test_client().get("/")).status_code for app, _ in apps])
        progress.add()
    return statuses


rows = [row for statuses in in_threads(THREADS, browse) for row in statuses]
for strategy, statuses in zip(STRATEGIES, zip(*rows)):
    allowed = statuses.count(200)
    assert allowed + statuses.count(429) == len(statuses)
    # A request whose reply was lost may have used up a part of the limit.
    assert limit - len(lost_requests) <= allowed <= limit, (strategy, allowed, limit)
    print(f"{strategy}: {allowed} of {len(statuses)} requests allowed, with a limit of {limit}")
