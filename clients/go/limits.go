package skerry

import "time"

// The limits that the stores enforce. The client checks them first, so that it does not send such a request.
const (
	keyBytesMax   = 4 << 10
	valueBytesMax = 8 << 20
	tokenBytesMax = 256
	// messageBytesMax is the size of a gRPC message in either direction. It fits the largest atomic write.
	messageBytesMax = 96 << 20
	// longStreamsMax bounds the long streams of a connection. A store allows 10,000 streams on it, and
	// the others are left for short calls and for locks that move.
	longStreamsMax = 9900
	// A shard remembers sessionSequencesMax writes of a session, and sequenceResultsMax mutation results for each.
	sessionSequencesMax = 4096
	sequenceResultsMax  = 32
	// attemptTimeoutMax is the longest time for which a store works on one attempt.
	attemptTimeoutMax = time.Minute
	// recentRetryMax is the age up to which a retry may claim that its record in the shard has not expired.
	recentRetryMax  = 3 * time.Minute
	lockTTLMin      = time.Second
	lockTTLMax      = 24 * time.Hour
	leaseEntriesMax = 10_000
	// A lease remembers this many values of failed writes for a key. Above that, any value may be its own.
	leaseUnconfirmedWritesMax = 1000
	// requestKeysMax bounds one request of a multi-get, and requestWritesMax one request of a transaction.
	requestKeysMax   = 10_000
	requestWritesMax = 1000
	// commitBytesMax bounds the keys and values of a write that is one command.
	commitBytesMax = 2 * valueBytesMax
	// The value and the delay of a message, and the TTL of the row that wakes its consumers.
	queuedBytesMax    = 1 << 20
	queueDelayMax     = 10 * 365 * 24 * time.Hour
	notificationTTLMs = 60_000
	// transactionTimeoutMax ends a transaction long before the record of its outcome expires.
	transactionTimeoutMax = 30 * time.Minute
	// failureTextMax is the number of characters of a handler's error that are stored with its message.
	failureTextMax       = 1000
	concurrencyMax       = 10_000
	visibilityTimeoutMin = time.Second
	visibilityTimeoutMax = 24 * time.Hour
)

const (
	timeoutDefault = 10 * time.Second
	// pendingCallsDefault bounds the concurrent single-key calls. Each of them occupies a goroutine.
	pendingCallsDefault = 250_000
	// The window of a shard's lane begins at laneCallsFirst, and follows the latency within the other two.
	laneCallsMin   = 64
	laneCallsFirst = 512
	laneCallsMax   = 4096
	// A lane accepts a higher latency as normal after about fastestDriftDivisor slow calls at its smallest window.
	fastestDriftDivisor = 256
	// A shard with busyCallsMin running calls of the Gateway service is busy. Of a long list of keys, the first
	// dependencyKeysMax decide the shards of a call.
	busyCallsMin      = 16
	dependencyKeysMax = 64
	// After stalledAfter, an attempt is waiting for its shard, and no longer counts towards the limit of its stream.
	stalledAfter = 500 * time.Millisecond
	// streamOpsMax bounds the operations that await a response from one store. The others wait in the client.
	streamOpsMax = 4096
	// While its queue grows, a stream sends only what the store serves within runningMax, but at least streamOpsMin.
	streamOpsMin = 512
	runningMax   = 250 * time.Millisecond
	// batchOpsMax bounds a message, because with larger ones client and store alternate instead of overlap.
	batchOpsMax = 128
	// batchBytesTarget is the size at which a message is sent. One large operation may exceed it.
	batchBytesTarget = 1 << 20
	// receiveWindowBytes holds many responses, so that a store rarely waits for credit.
	receiveWindowBytes = 4 << 20

	// An overloaded queue has been growing for one in overloadTimeoutDivisor parts of a call's timeout, by
	// more than one in overloadGrowthDivisor served calls. The overload ends after overloadGap without growth.
	overloadTimeoutDivisor = 5
	overloadGrowthDivisor  = 32
	overloadGap            = time.Second
	// With more than floodCalls pending in the client, floodGrowth suffices, unless the timeout is above the default.
	floodCalls  = 110_000
	floodGrowth = 300 * time.Millisecond
	// One in shedPauseDivisor refusals takes shedPause, so that callers that retry at once leave CPU for the others.
	shedPauseDivisor = 8
	shedPause        = shedPauseDivisor * retryDelayFirst
	// overloadInterval is how often the growth and the service rate are sampled.
	overloadInterval    = 100 * time.Millisecond
	serviceRateHalfLife = 250 * time.Millisecond
	// While no call is served, overloadDropsMin must fail before that counts as growth.
	overloadDropsMin = 16
	// An overloaded queue of at least waitingCallsMin calls refuses one that would wait for waitingMax, or for one in
	// waitingTimeoutDivisor parts of its timeout. It drops one that has waited waitingDropFactor times as long.
	waitingCallsMin       = 64
	waitingMax            = 100 * time.Millisecond
	waitingTimeoutDivisor = 10
	waitingDropFactor     = 5
	// shedAttemptsMax bounds the stores that a refused call of the Gateway service tries.
	shedAttemptsMax = 2
	// The calls of the Gateway service that run at one store follow gateLatencyTarget, within these bounds.
	gateCallsMin      = 64
	gateCallsMax      = 4096
	gateLatencyTarget = 500 * time.Millisecond
	// contendedCallsMin replaces laneCallsMin for the updates of a hot key, which run one after another.
	contendedCallsMin = 8

	// The retry backoff grows from about one round trip to a small fraction of an election.
	retryDelayFirst = 10 * time.Millisecond
	retryDelayMax   = 250 * time.Millisecond
	// redirectsMax bounds the retries without a backoff. More suggest that the leader is changing.
	redirectsMax = 3
	// strandedAfter is how long an operation waits at a store before it is retried at the shard's new leader.
	// After a leadership transfer the old leader responds sooner, and its response is certain.
	strandedAfter = 250 * time.Millisecond

	connectTimeout = 2 * time.Second
	// reconnectDelay separates the attempts to connect to a server. Meanwhile, calls go to other servers.
	reconnectDelay = 250 * time.Millisecond
	// tick is the interval at which a connection checks its server and the timeouts of its operations.
	tick = 100 * time.Millisecond
	// A server that sends nothing while calls wait for it is probed after probeTicks, and is considered frozen
	// after frozenTicks. Ticks are counted instead of time, so that a pause of this process blames no server.
	probeTicks  = 10
	frozenTicks = 25
	// uploadBytesMin is a full write buffer of gRPC. It indicates a large request, behind which a probe may wait.
	uploadBytesMin = 32 << 10
	// A stream is left after silentHeartbeatsMax intervals without a message. An interval in which the connection
	// has read downloadBytesMin does not count, because the heartbeat may be waiting behind a large response.
	heartbeatInterval   = time.Second
	heartbeatMs         = uint32(heartbeatInterval / time.Millisecond)
	silentHeartbeatsMax = 5
	downloadBytesMin    = 8 << 10
	// idlePingInterval detects a dead connection that only waits for route changes. gRPC allows no less.
	idlePingInterval = 10 * time.Second

	// placementCallTimeout bounds a call to one placement member. It is long enough for an election.
	placementCallTimeout = 3 * time.Second
	placementMembersMax  = 32
	// confirmedLookupMax is how long the client looks for a member that can confirm the keyspace of a name.
	confirmedLookupMax = 2 * time.Second
	// Up to listedShardsMax shards, the client has all routes. Of a larger keyspace, Connect reads only
	// initialRoutesMax routes, which name enough stores for the Gateway service.
	listedShardsMax  = 4096
	initialRoutesMax = 32
	// cachedRoutesDefault bounds the route cache. A full cache evicts one in evictedRoutesDivisor routes at once.
	cachedRoutesDefault  = 131_072
	evictedRoutesDivisor = 8
	// routeDispute is how long placement must contradict a cached route before it wins. It lags far less behind
	// the stores.
	routeDispute = 2 * time.Second
	// lookupKeysMax bounds the keys of one request for routes, which then has at most 1 MiB.
	lookupKeysMax = 256
	// queuedLookupsMax bounds the keys that wait for a lookup. An operation whose key is dropped requests it again.
	queuedLookupsMax = 4096
	// stalledLookupTicks is how often a client that gets no route changes looks up shards that are slow to respond.
	stalledLookupTicks = 5

	// gatewayAttemptMin is the least time that a store gets for a call before the next store is tried.
	gatewayAttemptMin = 2 * time.Second
	// gatewayAttemptMax is the most time that a store gets for a call.
	gatewayAttemptMax = time.Hour
	// atomicRetryMax ends the retries of an atomic write well before its idempotency key expires.
	atomicRetryMax = 30 * time.Minute
	// localReadsMax bounds the keys that a transaction reads without a gateway, each in a request of its own.
	localReadsMax = 64
	// Up to localUpdatesMax updates of a key take turns in the client, and wait at most localUpdateWaitMax.
	localUpdatesMax    = 2
	localUpdateWaitMax = 250 * time.Millisecond
	// A key counts as contended for longer than a leader remembers the loss of a writer.
	contendedFor     = 2 * time.Second
	contendedKeysMax = 4096
	// countedKeysMax bounds the counters whose uses a client remembers, in order to choose the keys of tickets.
	countedKeysMax = 1024
	// Without a session for tickets, a commit uses a record after ticketWaitMax. Placement is asked again after
	// ticketRequestInterval, because the cluster may have been upgraded.
	ticketWaitMax         = time.Second
	ticketRequestInterval = 30 * time.Second
	// jsonDepthMax is the limit of the JSON encoder. It ends the inspection of a cycle that the encoder has omitted.
	jsonDepthMax = 10_000
	// listPageEntries is about one message of small entries.
	listPageEntries = 1000

	// A store gives up on a transaction this long before the caller, so that its error arrives in time. A short
	// deadline loses only one in deadlineMarginDivisor parts.
	deadlineMargin        = 100 * time.Millisecond
	deadlineMarginDivisor = 10

	// resolveAttemptMax is how long one store may take to find the outcome of a commit. It may have to wait for
	// the locks of that commit, which last 5 seconds.
	resolveAttemptMax = 7 * time.Second

	visibilityTimeoutDefault = 30 * time.Second
	// A consumer shows that it is alive this many times per visibility timeout.
	confirmationsPerVisibilityTimeout = 4
	// claimBatchMax bounds the claims that one call renews or settles, so that a store finishes it in one attempt.
	claimBatchMax = 256
	// settleTimeout is how long a consumer that is stopping tries to record an outcome. One store gets half of it.
	settleTimeout = 10 * time.Second
	// A lease or claim is renewed this many times per TTL. One store may take one such interval, or leaseAttemptMin.
	renewalsPerTTL  = 4
	leaseAttemptMin = 500 * time.Millisecond

	lockTTLDefault = 15 * time.Second
	// A lock is confirmed this many times per TTL.
	confirmationsPerTTL = 8
	// releaseTimeout is how long the client tries to release a lock or lease before it leaves it to expire.
	releaseTimeout = 5 * time.Second
)
