"""The limits of the client. Times are in seconds."""

# The limits of the stores.
KEY_BYTES_MAX = 4 * 1024
VALUE_BYTES_MAX = 8 * 1024 * 1024
MESSAGE_BYTES_MAX = 96 * 1024 * 1024
# The watches, feeds, locks, consumers and transactions at one store. A connection has 10,000 streams, and the
# others are left for short calls and for locks that move.
LONG_STREAMS_MAX = 9900
# The keys in one request of a multi-get, and the writes in one request of a transaction.
REQUEST_KEYS_MAX = 10_000
REQUEST_WRITES_MAX = 1000
LEASE_ENTRIES_MAX = 10_000
# A lease remembers this many values of failed writes for a key. Above that, any value may be its own.
LEASE_UNCONFIRMED_WRITES_MAX = 1000
# The longest time for which a store works on one attempt.
STORE_ATTEMPT_MAX = 60.0
CONCURRENCY_MAX = 10_000
VISIBILITY_TIMEOUT_MIN = 1.0
# The characters of a handler's error that are stored with its message.
FAILURE_TEXT_MAX = 1000
# The keys and values of a write that is one command, and what a change of an expiry counts towards them.
COMMIT_BYTES_MAX = 2 * VALUE_BYTES_MAX
TOUCH_BYTES = 1025 * 1024
# The value and the delay of a message, and the TTL of the row that wakes its consumers.
QUEUED_VALUE_BYTES_MAX = 1024 * 1024
QUEUE_DELAY_MS_MAX = 10 * 365 * 24 * 3600 * 1000
NOTIFICATION_TTL_MS = 60_000
TOKEN_BYTES_MAX = 256
BIGINT_BYTES_MAX = 127
TTL_MAX = 100 * 366 * 24 * 3600.0
# A retry is marked as recent for at most this long after the first attempt.
RECENT_RETRY_MAX = 180.0

TIMEOUT_DEFAULT = 10.0
# A longer timeout is most likely a mistake in units.
TIMEOUT_MAX = 24 * 3600.0
# Stores keep an idempotency record for an hour, so a write or transaction is retried for less than that.
ATOMIC_TIMEOUT_MAX = 1800.0
# The keys that a transaction reads without a gateway, each in a request of its own.
LOCAL_READS_MAX = 64
# This many updates of a key take turns in the client, and wait at most this long.
LOCAL_UPDATES_MAX = 2
LOCAL_UPDATE_WAIT_MAX = 0.25
# A key counts as contended for longer than a leader remembers the loss of a writer.
CONTENDED_FOR = 2.0
CONTENDED_KEYS_MAX = 4096
# The counters whose uses a client remembers, in order to choose the keys of tickets.
COUNTED_KEYS_MAX = 1024
# Without a session for tickets, a commit uses an idempotency record after this time.
TICKET_WAIT_MAX = 1.0
# The backoff, from about one round trip up to a small fraction of an election.
BACKOFF_FIRST = 0.01
BACKOFF_MAX = 0.25
# More redirects than this without a backoff suggest that the leader is changing.
REDIRECTS_MAX = 3

# The memory of unfinished operations, including their overhead. It allows about 250,000 small ones.
QUEUED_BYTES_MAX = 256 * 1024 * 1024
OPERATION_OVERHEAD_BYTES = 1024
# What may be in flight to one store.
IN_FLIGHT_OPERATIONS_MAX = 2048
# While the calls for a store keep growing, it gets only those that it serves within RUNNING_MAX, but at least
# the minimum.
IN_FLIGHT_OPERATIONS_MIN = 256
RUNNING_MAX = 0.25
IN_FLIGHT_BYTES_MAX = 32 * 1024 * 1024
# After this time, an attempt is waiting for its shard, and no longer counts towards the limits of its store.
STALLED_AFTER = 0.5
# The window of a shard's lane begins at LANE_CALLS_FIRST, and follows the latency within the other two.
LANE_CALLS_MIN = 64
LANE_CALLS_FIRST = 512
LANE_CALLS_MAX = IN_FLIGHT_OPERATIONS_MAX
# A running call cannot be displaced, so those of one lane must not fill QUEUED_BYTES_MAX.
LANE_BYTES_MAX = IN_FLIGHT_BYTES_MAX
# How far each slow call at the smallest window raises the latency that a lane accepts as normal.
FASTEST_DRIFT_SHARE = 1 / 256
# A shard with this many running calls of the Gateway service is busy.
BUSY_CALLS_MIN = 16
# Of a long list of keys, the first ones decide the shards of a call.
DEPENDENCY_KEYS_MAX = 64
# The writes of a session that a shard remembers, and the mutation results that it keeps for each.
SESSION_SEQUENCES_MAX = 4096
SEQUENCE_RESULTS_MAX = 32
# An overloaded queue has been growing for a share of a call's timeout, by more than a share of the
# served calls. The overload ends after the gap without growth.
OVERLOAD_TIMEOUT_SHARE = 1 / 5
OVERLOAD_GROWTH_SHARE_MIN = 1 / 32
OVERLOAD_GAP = 1.0
# An interval with a late tick adds at most this to the gap, because no call can arrive while the loop is busy.
CALM_INTERVAL_MAX = OVERLOAD_GAP / 4
# How often the growth and the service rate are sampled, and the half-life of old samples of the rate.
OVERLOAD_INTERVAL = 0.1
SERVICE_RATE_HALF_LIFE = 0.25
# While no call is served, this many must fail before that counts as growth.
OVERLOAD_DROPS_MIN = 16
# An overloaded queue with the minimum of calls refuses one that would wait for WAITING_MAX, or for the share
# of its timeout. It drops one that has waited for a multiple of that.
WAITING_CALLS_MIN = 64
WAITING_MAX = 0.1
WAITING_SHARE_MAX = 1 / 10
WAITING_DROP_FACTOR = 5
# The callers saturate the event loop once the growth has increased by this factor in so many late ticks.
FLOOD_TICKS = 2
FLOOD_FACTOR = 1.5
# A smaller increase suffices once a tick takes so long that renewals are at risk.
SATURATED_TICK = 0.25
SATURATED_FLOOD_FACTOR = 1.1
# During a flood, an iteration of the event loop admits this many reads, and as many writes.
FLOOD_CALLS_PER_ITERATION = 512
# After this many refusals in one iteration, as many share an error, whose creation is most of their cost.
REFUSALS_PER_ERROR = 64
# The running calls of the Gateway service follow the latency target, within these bounds.
GATE_CALLS_MIN = 64
GATE_CALLS_MAX = 4096
GATE_LATENCY_TARGET = 0.5
# The smallest window for the updates of a hot key, which run one after another.
CONTENDED_CALLS_MIN = 8
# The size of a message of the batch stream. One large operation may exceed it.
BATCH_OPERATIONS_MAX = 256
BATCH_BYTES_TARGET = 1024 * 1024
# The resolution of deadlines. One timer for each store costs much less than one for each operation.
TICK = 0.025
# A tick that takes this long shows that the event loop is busy.
LATE_TICK = 4 * TICK
# How long a call of the blocking client can delay the handler of a signal.
SIGNAL_CHECK_INTERVAL = 0.1
# How long an operation waits at a store before it is retried at the shard's new leader.
STRANDED_AFTER = 0.25
# The shards of one silent store whose leaders are looked up at a time.
STALLED_LOOKUPS_MAX = 32

HEARTBEAT_MS = 1000
# A store that has been silent for longer than a heartbeat is probed, first on its connection and then on a
# second one. It is frozen or unreachable if it responds to neither probe.
SILENCE_MAX = 1.25
PROBE_TIMEOUT = 0.5
SECOND_PROBE_TIMEOUT = 2.25
# Pings detect a connection that has died alone. It may go without any progress for KEEPALIVE_TIMEOUT. The
# acknowledgement of a ping can take much longer, because it waits behind large messages on a slow link.
PING_INTERVAL = 1.0
KEEPALIVE_TIMEOUT = 8.0
PING_TIMEOUT = 60.0
CONNECT_TIMEOUT = 3.0
RECONNECT_FIRST = 0.25
RECONNECT_MAX = 2.0

# The timeout of a call to one placement member. It is long enough for an election.
PLACEMENT_CALL_TIMEOUT = 3.0
PLACEMENT_MEMBERS_MAX = 32
# How long the client looks for a member that can confirm the keyspace of a name.
CONFIRMED_LOOKUP_MAX = 2.0
MEMBERS_REFRESH_INTERVAL = 30.0
# Up to this many shards, the client reads all routes when it connects.
LISTED_SHARDS_MAX = 4096
# Of a larger keyspace it reads only this many, which name enough stores for the Gateway service.
INITIAL_ROUTES_MAX = 32
# The keys in one request for missing routes, and the routes that are read after a failure.
LOOKUP_KEYS_MAX = 256
REFRESHED_ROUTES_MAX = 8
# The bound of the route cache. A full cache evicts a share at once, so that the cost per route is constant.
CACHED_ROUTES_MAX = 131_072
EVICTED_ROUTES_SHARE = 1 / 8
# The pause between two lookups of one shard, so that an election does not flood placement.
REFRESH_PAUSE = 0.1
# How long placement must contradict a cached route before it wins. It lags far less behind the stores.
ROUTE_DISPUTE = 2.0
RANGE_PAGE_ENTRIES = 1000
# The keys that a watch remembers, to find the deletions that it missed while it was disconnected.
WATCHED_KEYS_MAX = 2_000_000

LOCK_TTL_DEFAULT = 15.0
LOCK_TTL_MIN = 1.0
# A lock is confirmed after this share of its TTL.
LOCK_CONFIRM_SHARE = 1 / 8
# It moves to another store if a response takes this share. A healthy store may wait for a tenth of the TTL.
LOCK_CONFIRM_TIMEOUT_SHARE = 1 / 4
# How often in that time the client measures the delay of its own event loop, which does not count.
LOCK_CONFIRM_CHECKS = 4
# How long the client tries to release a lock, a lease or a message before it leaves it to expire.
LOCK_RELEASE_TIMEOUT = 3.0

# A store gives up on a transaction this long before the caller, so that its error arrives in time. A short
# timeout loses only the share.
DEADLINE_MARGIN = 0.1
DEADLINE_MARGIN_SHARE = 1 / 10
# How long one store may take to find the outcome of a commit, whose locks last 5 seconds.
RESOLVE_ATTEMPT_MAX = 7.0

# The defaults of a consumer are those of the other clients.
VISIBILITY_TIMEOUT_DEFAULT = 30.0
MAX_ATTEMPTS_DEFAULT = 10
CONFIRMATIONS_PER_VISIBILITY_TIMEOUT = 4
# The claims that one call renews or settles. A store should finish them in one attempt.
CLAIM_BATCH_MAX = 256
# How long a consumer that is stopping tries to record an outcome. One store gets half of it.
SETTLE_TIMEOUT = 10.0
# One store may take one interval between renewals of a lease, or the minimum, before the next is tried.
RENEWALS_PER_TTL = 4
LEASE_ATTEMPT_MIN = 0.5

CONFIRMED_TIME_MAX = 60.0
"""A response confirms the cluster time for this many seconds."""
CLOCK_STEP_MIN = 1.0
"""A larger change of a clock is a step."""
TIME_ATTEMPT_MAX = 1.0
"""After this many seconds, another store is asked for the time."""
