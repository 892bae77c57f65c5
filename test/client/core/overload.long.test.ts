import t from 'tap';
import type { SkerryError } from '../../../src/client/errors.js';
import {
  inFlightOpsInitial,
  inFlightOpsMax,
  overloadTriesMax,
  overloadTriesPerSecond,
  serviceTargetMs,
  waitingBytesMax,
  waitingOpBytes,
} from '../../../src/client/limits.js';
import { FlowControl } from '../../../src/client/core/load/flow_control.js';
import type { Operation } from '../../../src/client/core/router/operation.js';
import { noKeys, WriteOperation } from '../../../src/client/core/router/operation.js';
import { Router } from '../../../src/client/core/router/router.js';
import { ShardCache } from '../../../src/client/core/router/shard_cache.js';
import { ShardHealth } from '../../../src/client/core/router/shard_health.js';
import { must } from '../../../src/base/assert.js';
import { serverIsBusy } from '../../../src/model/wire_errors.js';
import { Keyspace, Partitioning, ReplicaRole, ShardRoute } from '../../../src/gen/skerry/v1/meta.js';
import { encodeErrorResult, encodeWriteResult, ResultKind } from '../../../src/net/wire/kv_codec.js';
import { assertMatch } from '../../support/assertions.js';
import { idleHost } from '../support/flow_world.js';

interface Sent {
  readonly router: Router;
  readonly operation: Operation;
}

/**
 * Simulates client routers and one store on a manual clock. The store either serves its queue or rejects
 * requests. Keys from 'z' onwards are in a second shard.
 */
class World {
  nowMs = 0;
  /** Operations that the store has received but not yet served. */
  readonly queue: Sent[] = [];
  /** The operations sent, including retries, and those that had already failed when the store served them. */
  sent = 0;
  wastedAttempts = 0;
  /** Counts of the outcomes, which are 'done' or an error code. */
  readonly outcomes = new Map<string, number>();
  /** The latencies of successful operations, in order of completion. */
  readonly tookMs: number[] = [];
  slowestMs = 0;
  /** False makes each write to a key need its own round trip, as a commit across shards does. */
  mayJoinRuns = true;
  lastError: SkerryError | null = null;
  readonly #routers: readonly Router[];
  readonly #queued: Sent[] = [];
  #submitted = 0;

  constructor(clients = 1, shedLoad = true) {
    this.#routers = Array.from({ length: clients }, () => this.#newRouter(shedLoad));
  }

  #newRouter(shedLoad: boolean): Router {
    const port = {
      send: (_storeId: number, operation: Operation): void => void this.#queued.push({ router, operation }),
      connect: (): void => undefined,
      probe: () => undefined,
      withdraw: (): void => undefined,
      listOutstanding: (): Operation[] => [],
      lockConflict: () => undefined,
      lookUp: (): void => undefined,
      openSession: (): void => undefined,
      nextTurn: (fn: () => void): void => fn(),
    };
    const runtime = { nowMs: () => this.nowMs, random: () => 0.5 };
    const router = new Router(Keyspace.create({ keyspaceId: 1 }), runtime, port, {
      inFlightOps: 4_096,
      inFlightBytes: 1e9,
      waitingBytes: waitingBytesMax,
      shedLoad,
    });
    const replicas = [{ replicaId: 11, storeId: 1, role: ReplicaRole.VOTER }];
    const epoch = { confVer: 1, version: 1 };
    const place = { keyspaceId: 1, partitioning: Partitioning.RANGE, epoch, replicas, merge: undefined };
    const [start, middle] = [Buffer.alloc(0), Buffer.from('z')];
    const shards = [
      { ...place, shardId: 1, startKey: start, endKey: middle },
      { ...place, shardId: 2, startKey: middle, endKey: start },
    ];
    router.applyRoutes(
      shards.map((shard) => ({ ...ShardRoute.create(), shard, leaderReplicaId: 11, leaderStoreId: 1, term: 1 })),
    );
    router.sessionOpened(1);
    return router;
  }

  write(timeoutMs: number, key = `k${this.#submitted}`, onEnd?: () => void): void {
    const beganMs = this.nowMs;
    const ended = (outcome: string): void => {
      if (outcome === 'done') this.tookMs.push(this.nowMs - beganMs);
      this.outcomes.set(outcome, this.count(outcome) + 1);
      this.slowestMs = Math.max(this.slowestMs, this.nowMs - beganMs);
      onEnd?.();
    };
    const init = {
      key: Buffer.from(key),
      consistency: 0,
      deadlineMs: this.nowMs + timeoutMs,
      bytes: 10,
      reject: (error: SkerryError): void => {
        this.lastError = error;
        ended(error.code);
      },
    };
    const router = must(this.#routers[this.#submitted++ % this.#routers.length], 'the next client');
    if (!router.admits(timeoutMs)) {
      router.refuse(init.reject);
      return;
    }
    const write = new WriteOperation(init, noKeys, [{ kind: 'delete', key: init.key }], () => ended('done'));
    if (!this.mayJoinRuns) Object.defineProperty(write, 'mayJoinRun', { value: false });
    router.submit(write, true);
  }

  count(outcome: string): number {
    return this.outcomes.get(outcome) ?? 0;
  }

  /** Writes the operations that were queued in this tick to the store. */
  flush(): Sent[] {
    const queued = this.#queued.splice(0);
    const written = queued.filter(({ router, operation }) => router.prepare(operation, 1, this.nowMs));
    this.sent += written.length;
    return written;
  }

  /** Simulates one millisecond in which the store receives operations and serves `count` of them in order. */
  serve(count: number): void {
    this.queue.push(...this.flush());
    for (const { router, operation } of this.queue.splice(0, count)) {
      if (operation.done) this.wastedAttempts++;
      const following = operation instanceof WriteOperation ? operation.followingWrites : undefined;
      const followingRevisions = following?.map((_, at) => at + 2) ?? [];
      const result = { applied: true, current: null, revision: 1, failedChecks: [], findings: [], followingRevisions };
      router.handleResponse(operation, ResultKind.write, encodeWriteResult(result));
    }
    this.pass();
  }

  /** Simulates one millisecond in which the store rejects all operations. */
  refuse(limit: string, retryAfterMs: number): void {
    const body = encodeErrorResult(serverIsBusy(limit, retryAfterMs));
    for (const { router, operation } of this.flush()) router.handleResponse(operation, ResultKind.error, body);
    this.pass();
  }

  pass(): void {
    this.nowMs++;
    for (const router of this.#routers) router.advance(this.nowMs);
  }
}

/** Callers that each await a batch of writes before they start the next one. */
class ClosedLoop {
  readonly #world: World;
  readonly #batchSize: number;
  #idle = 0;

  constructor(world: World, batchSize: number) {
    this.#world = world;
    this.#batchSize = batchSize;
  }

  addCallers(count: number): void {
    this.#idle += count;
  }

  /** Simulates `durationMs`, in which the store serves `servedPerMs` operations per millisecond. */
  run(durationMs: number, servedPerMs: number, timeoutMs = 10_000): void {
    for (let ms = 0; ms < durationMs; ms++) {
      const starting = this.#idle;
      this.#idle = 0;
      for (let caller = 0; caller < starting; caller++) this.#startBatch(timeoutMs);
      this.#world.serve(Math.floor((ms + 1) * servedPerMs) - Math.floor(ms * servedPerMs));
    }
  }

  #startBatch(timeoutMs: number): void {
    let pending = this.#batchSize;
    const onEnd = (): void => {
      if (--pending === 0) this.#idle++;
    };
    for (let i = 0; i < this.#batchSize; i++) this.#world.write(timeoutMs, undefined, onEnd);
  }
}

t.test(
  'at three times its capacity, a store keeps serving timely operations and the rest are rejected early',
  async (t) => {
    const world = new World();
    const seconds = 12;
    for (let ms = 0; ms < seconds * 1_000; ms++) {
      for (let i = 0; i < 6; i++) world.write(2_000);
      world.serve(2);
      if (ms === 5_000) world.wastedAttempts = 0;
    }
    const done = world.count('done');
    t.ok(done >= 0.9 * 2_000 * seconds, `${done} of ${2_000 * seconds} possible`);
    t.equal(world.wastedAttempts, 0, 'once the client knows the rate nothing is served in vain');
    t.ok(world.count('CLIENT_OVERLOADED') >= 3_000 * seconds, 'the client rejected most of the other operations');
    t.ok(world.slowestMs <= 2_000 + 10);
  },
);

for (const [clients, servedPerMs] of [
  [1, 2],
  [4, 2],
  [4, 8],
  [8, 2],
] as const) {
  t.test(
    `${clients} clients at three times a store's capacity (${servedPerMs} per ms) ` +
      'build no queue that outlasts their timeouts',
    async (t) => {
      const world = new World(clients);
      const seconds = 6;
      for (let ms = 0; ms < seconds * 1_000; ms++) {
        for (let i = 0; i < 3 * servedPerMs; i++) world.write(2_000);
        world.serve(servedPerMs);
      }
      const possible = servedPerMs * 1_000 * seconds;
      t.ok(world.tookMs.length >= 0.9 * possible, `${world.tookMs.length} of ${possible} possible`);
      t.equal(world.wastedAttempts, 0, 'no operation was served after its caller gave up');
      const late = world.tookMs.slice(-possible / 2).sort((a, b) => a - b);
      const p99 = must(late[Math.floor(late.length * 0.99)], 'the 99th percentile');
      t.ok(p99 < 1_000, `once the clients know the store, 99% take less than a second: ${p99} ms`);
    },
  );
}

t.test('with the default timeout, no call that is served after two timeouts has waited long', async (t) => {
  const world = new World();
  for (let ms = 0; ms < 22_000; ms++) {
    if (ms === 20_000) world.tookMs.length = 0;
    for (let i = 0; i < 6; i++) world.write(10_000);
    world.serve(2);
  }
  t.equal(world.tookMs.length, 2 * 2_000);
  t.ok(Math.max(...world.tookMs) < 1_000, `at most ${Math.max(...world.tookMs)} ms`);
});

t.test('writes that wait for earlier writes to their keys are shed too', async (t) => {
  const world = new World();
  world.mayJoinRuns = false;
  for (let ms = 0; ms < 22_000; ms++) {
    if (ms === 20_000) world.tookMs.length = 0;
    if (ms % 4 > 0) world.write(10_000, `k${ms % 17}`);
    world.serve(ms % 4 === 0 ? 1 : 0);
  }
  t.equal(world.tookMs.length, 500);
  t.ok(Math.max(...world.tookMs) < 1_000, `at most ${Math.max(...world.tookMs)} ms`);
});

t.test('writes that wait for a silent shard do not get those of another shard refused', async (t) => {
  const world = new World();
  for (let ms = 0; ms < 6_000; ms++) {
    if (ms % 2 === 0) world.write(10_000, ms % 4 === 0 ? `k${ms}` : 'z');
    world.queue.push(...world.flush().filter(({ operation }) => String(operation.key) !== 'z'));
    world.serve(1);
  }
  t.strictSame([...world.outcomes], [['done', 1_500]]);
});

t.test('overload is shed even if the callers leave the client more than a second between responses', async (t) => {
  const world = new World();
  for (let turn = 0; turn < 6; turn++) {
    for (let i = 0; i < 1_200; i++, world.nowMs++) world.write(10_000);
    world.serve(200);
  }
  t.ok(world.count('CLIENT_OVERLOADED') > 1_000);
});

t.test(
  'a flood is shed early, but not 100,000 calls that are made over a second, or a few larger bursts',
  async (t) => {
    const countRefusals = (turns: number, callsPerTurn: number, turnMs: number): number => {
      const world = new World();
      for (let turn = 0; turn < turns; turn++) {
        for (let i = 0; i < callsPerTurn; i++) world.write(10_000);
        world.nowMs += turnMs;
        world.serve(200);
      }
      return world.count('CLIENT_OVERLOADED');
    };
    t.ok(countRefusals(10, 13_000, 100) > 10_000);
    t.equal(countRefusals(10, 10_000, 100), 0);
    t.equal(countRefusals(2, 60_000, 600), 0);
  },
);

t.test('without overload nothing is rejected, even in a long burst', async (t) => {
  const world = new World();
  for (let i = 0; i < 8_000; i++) world.write(10_000);
  for (let ms = 0; ms < 4_010; ms++) world.serve(2);
  t.strictSame([...world.outcomes], [['done', 8_000]]);
  t.ok(world.slowestMs > serviceTargetMs);
});

t.test('consecutive bursts are queued and served within their timeouts, even once the rate is known', async (t) => {
  const world = new World();
  const [rounds, burst] = [3, 12_000];
  for (let round = 1; round <= rounds; round++) {
    for (let part = 0; part < 4; part++) {
      for (let i = 0; i < burst / 4; i++) world.write(10_000);
      for (let ms = 0; ms < 150; ms++) world.serve(2);
    }
    while (world.tookMs.length < round * burst && world.outcomes.size <= 1) world.serve(2);
  }
  t.strictSame([...world.outcomes], [['done', rounds * burst]]);
});

/** Each phase is a duration and the operations that the store serves per millisecond. */
const slowdowns: Record<string, readonly (readonly [durationMs: number, servedPerMs: number])[]> = {
  'a slow start': [[1_500, 0.2]],
  'a dip in throughput': [
    [2_000, 1],
    [2_000, 0.2],
  ],
  'a stall': [
    [2_000, 1],
    [4_000, 0],
  ],
  'repeated stalls': Array.from({ length: 8 }, (_, at) => [1_200, at % 2 === 0 ? 1.5 : 0]),
};

for (const [name, phases] of Object.entries(slowdowns)) {
  for (const batchSize of [1, 20]) {
    t.test(`callers that await batches of ${batchSize} are not rejected because of ${name}`, async (t) => {
      const world = new World();
      const loop = new ClosedLoop(world, batchSize);
      loop.addCallers(4_000 / batchSize);
      for (const [durationMs, servedPerMs] of phases) loop.run(durationMs, servedPerMs);
      loop.run(5_000, 1);
      t.strictSame([...world.outcomes.keys()], ['done']);
    });
  }
}

t.test('callers that start one after another during a slow start are not rejected', async (t) => {
  const world = new World();
  const loop = new ClosedLoop(world, 20);
  for (let caller = 0; caller < 200; caller++) {
    loop.addCallers(1);
    loop.run(10, 0.2);
  }
  loop.run(5_000, 1);
  t.strictSame([...world.outcomes.keys()], ['done']);
});

t.test('callers are not rejected while their queue takes almost the whole timeout', async (t) => {
  const world = new World();
  const loop = new ClosedLoop(world, 20);
  loop.addCallers(230);
  loop.run(15_000, 0.5);
  t.strictSame([...world.outcomes.keys()], ['done']);
  t.ok(world.slowestMs > 9_000);
});

t.test('a few calls with a short timeout do not get the other callers rejected after a dip', async (t) => {
  const world = new World();
  const loop = new ClosedLoop(world, 20);
  loop.addCallers(200);
  const rounds = 20;
  for (let round = 0; round < rounds; round++) {
    loop.run(500, round === 10 || round === 11 ? 0.1 : 1);
    world.write(300);
  }
  loop.run(500, 1);
  t.equal(world.count('CLIENT_OVERLOADED') + world.count('DEADLINE_EXCEEDED'), rounds, 'only those calls fail');
});

t.test('a steady rate of calls below the capacity is not rejected because of a stall', async (t) => {
  const world = new World();
  for (let ms = 0; ms < 9_000; ms++) {
    world.write(10_000);
    // The first burst builds a queue, from which the client learns the response rate.
    if (ms === 0) for (let i = 0; i < 2_000; i++) world.write(10_000);
    world.serve(ms >= 500 && ms < 4_500 ? 0 : 3);
  }
  t.strictSame([...world.outcomes.keys()], ['done']);
});

t.test('callers that keep more calls pending than their timeout allows are shed once calls time out', async (t) => {
  const world = new World();
  const loop = new ClosedLoop(world, 1);
  loop.addCallers(3_000);
  // The callers start their next calls every 100 ms.
  for (let round = 0; round < 90; round++) {
    if (round === 60) world.outcomes.clear();
    loop.run(1, 1, 2_000);
    for (let ms = 1; ms < 100; ms++) world.serve(1);
  }
  t.strictSame([...world.outcomes.keys()].sort(), ['CLIENT_OVERLOADED', 'done']);
  t.ok(world.count('done') >= 0.9 * 3_000, `${world.count('done')} of 3000 possible`);
});

t.test('load is shed again after a stall, and no longer once the overload has ended', async (t) => {
  const world = new World();
  const run = (durationMs: number, offeredPerMs: number, servedPerMs: number): string[] => {
    world.outcomes.clear();
    for (let ms = 0; ms < durationMs; ms++) {
      for (let i = 0; i < offeredPerMs; i++) world.write(2_000);
      world.serve(servedPerMs);
    }
    return [...world.outcomes.keys()].sort();
  };
  run(2_000, 3, 1);
  run(1_500, 3, 0);
  run(2_500, 3, 1);
  t.strictSame(run(1_000, 3, 1), ['CLIENT_OVERLOADED', 'done']);
  run(2_000, 1, 2);
  for (let i = 0; i < 1_000; i++) world.write(2_000);
  t.strictSame(run(2_000, 1, 2), ['done']);
});

t.test('overload that begins during a long stall is shed afterwards', async (t) => {
  const world = new World();
  for (let ms = 0; ms < 10_000; ms++) {
    if (ms === 9_000) world.outcomes.clear();
    for (let i = 0; i < 2; i++) world.write(2_000);
    world.serve(ms < 3_000 ? 0 : 1);
  }
  t.strictSame([...world.outcomes.keys()].sort(), ['CLIENT_OVERLOADED', 'done']);
  t.ok(world.count('done') >= 900, `${world.count('done')} of 1000 possible`);
});

t.test('overload is shed even if its queue stays shorter than that of an earlier burst', async (t) => {
  const world = new World();
  for (let i = 0; i < 8_000; i++) world.write(10_000);
  for (let ms = 0; ms < 1_500; ms++) world.serve(5);
  for (let ms = 0; ms < 7_000; ms++) {
    if (ms === 6_000) world.outcomes.clear();
    for (let i = 0; i < 2; i++) world.write(2_000);
    world.serve(1);
  }
  t.strictSame([...world.outcomes.keys()].sort(), ['CLIENT_OVERLOADED', 'done']);
});

t.test('without load shedding, sustained overload rejects nothing early', async (t) => {
  const world = new World(1, false);
  for (let ms = 0; ms < 3_000; ms++) {
    for (let i = 0; i < 3; i++) world.write(2_000);
    world.serve(1);
  }
  t.equal(world.count('CLIENT_OVERLOADED'), 0);
});

t.test('concurrent writes to one key do not each need a round trip', async (t) => {
  const world = new World();
  for (let i = 0; i < 20_000; i++) world.write(1_000, 'one');
  for (let ms = 0; ms < 200; ms++) world.serve(1);
  t.strictSame([...world.outcomes], [['done', 20_000]]);
});

t.test('above the queue byte limit, a client rejects operations and names the limit', async (t) => {
  const world = new World();
  const places = Math.floor(waitingBytesMax / (waitingOpBytes + 10));
  for (let i = 0; i < places + 10_000; i++) world.write(10_000);
  t.equal(world.count('CLIENT_OVERLOADED'), 10_000 - inFlightOpsMax, 'waiting operations may also use the free slots');
  assertMatch(t, world.lastError?.details, { limit: 'waitingBytesMax' });
});

t.test(
  'an overloaded store gets a bounded number of attempts, and operations wait within their timeouts',
  async (t) => {
    const world = new World();
    for (let ms = 0; ms < 10_000; ms++) {
      for (let i = 0; i < 3; i++) world.write(10_000);
      world.refuse('write_delay', 50);
      if (ms === 9_900) t.equal(world.outcomes.size, 0, 'no operation is rejected while it can meet its deadline');
    }
    const triesMax = overloadTriesMax + 10 * overloadTriesPerSecond + inFlightOpsInitial;
    t.ok(world.sent <= triesMax, `${world.sent} were sent for 30,000 operations`);
  },
);

t.test('a rejection whose retry delay exceeds the timeout is returned immediately, with that delay', async (t) => {
  const world = new World();
  world.write(400);
  world.refuse('write_delay', 500);
  t.strictSame([...world.outcomes], [['SERVER_BUSY', 1]]);
  assertMatch(t, world.lastError, { retryable: true, details: { limit: 'write_delay', retryAfterMs: 500 } });
});

t.test('temporarily rejected operations succeed once the store recovers', async (t) => {
  const world = new World();
  for (let i = 0; i < 4_000; i++) world.write(10_000);
  for (let ms = 0; ms < 3_000; ms++) world.refuse('write_delay', 500);
  for (let ms = 0; ms < 6_000; ms++) world.serve(4);
  t.strictSame([...world.outcomes], [['done', 4_000]]);
});

t.test('a possibly applied write is sent even without retry budget, to learn its outcome', async (t) => {
  const limits = { inFlightOps: 10, inFlightBytes: 1e9, waitingBytes: 1e9 };
  const flow = new FlowControl<Operation>(idleHost, new ShardCache(1), new ShardHealth(), limits, {
    nowMs: () => 0,
    nextTurn: (fn) => fn(),
  });
  const write = (): WriteOperation => {
    const init = { key: Buffer.from('k'), consistency: 0, deadlineMs: 1_000, bytes: 1, reject: () => undefined };
    const operation = new WriteOperation(init, noKeys, [], () => undefined);
    const span = { startKey: init.key, endKey: Buffer.alloc(0) };
    const shard = { shardId: 1, ...span, confVer: 1, version: 1, replicas: [], leaderStoreId: 1, term: 1, lastUse: 0 };
    operation.beginAttempt(shard, 1);
    return operation;
  };
  flow.finishAttempt(write(), { limit: 'write_delay', retryAfterMs: 1 }, 0);
  for (let i = 0; i < overloadTriesMax; i++) flow.admitAttempt(write(), 1, 0);
  const [fresh, part] = [write(), write()];
  // This simulates a part of a split batch whose first attempt got no response.
  part.markMaybeApplied();
  assertMatch(t, flow.admitAttempt(fresh, 1, 0), { limit: 'write_delay' });
  t.equal(flow.admitAttempt(part, 1, 0), null);
});

t.test('the client waits out a transient state of a store', async (t) => {
  const world = new World();
  for (let i = 0; i < 2_000; i++) world.write(10_000);
  for (let ms = 0; ms < 3_000; ms++) world.refuse('shard_merging', 50);
  t.equal(world.outcomes.size, 0);
  for (let ms = 0; ms < 1_000; ms++) world.serve(100);
  t.strictSame([...world.outcomes], [['done', 2_000]]);
});

t.test('abandoned writes do not block other shards, however long an older write is retried', async (t) => {
  const world = new World();
  world.write(3_600_000);
  const [oldest] = world.flush();
  for (let ms = 0; ms < 1_000; ms++) {
    for (let i = 0; i < 10; i++) world.write(100);
    // The store does not respond.
    world.flush();
    world.pass();
  }
  assertMatch(t, world.lastError, { code: 'CLIENT_OVERLOADED', details: { limit: 'unsettledWrites' } });
  world.write(100, 'z');
  world.serve(1);
  t.equal(world.count('done'), 1, 'the other shard takes writes');
  world.queue.push(must(oldest, 'the oldest write'));
  world.serve(1);
  world.write(100);
  world.serve(1);
  t.equal(world.count('done'), 3, 'without the oldest write this one does, too');
});

t.test('overload errors have no stack trace, and later errors have one again', async (t) => {
  const world = new World();
  for (let ms = 0; ms < 4_000; ms++) {
    for (let i = 0; i < 6; i++) world.write(2_000);
    world.serve(2);
  }
  t.equal(world.lastError?.code, 'CLIENT_OVERLOADED');
  t.notMatch(world.lastError?.stack, /\n +at /);
  t.match(new Error('another').stack, /\n +at /);
});

t.test('an operation with less time left than the minimum latency is not sent', async (t) => {
  const world = new World();
  for (let ms = 0; ms < 3_000; ms++) {
    world.write(2_000);
    // Each operation gets its response after about 300 ms.
    world.serve(ms < 300 ? 0 : 1);
  }
  const { sent } = world;
  world.write(50);
  world.serve(0);
  t.equal(world.sent, sent);
  t.equal(world.lastError?.code, 'DEADLINE_EXCEEDED');
  t.match(world.lastError?.message, /^\w+ on shard \d+: not sent: /);
});

t.test('a write that may have been applied is not described as unsent', async (t) => {
  const world = new World();
  world.write(1_000);
  const { router, operation } = must(world.flush()[0], 'the write');
  router.handleFailure(operation, 'connectionLost', 'reset');
  while (world.nowMs < 999) world.pass();
  router.lookUpDone([]);
  world.nowMs += 0.5;
  world.flush();
  assertMatch(t, world.lastError, {
    code: 'UNDETERMINED',
    message: /^\w+ on shard \d+: not retried after an attempt without a response/,
  });
});

t.test('a retry that is not sent for lack of time names the last failure', async (t) => {
  const world = new World();
  world.write(1_000);
  world.refuse('apply_backlog', 100);
  while (world.nowMs < 999) world.pass();
  world.nowMs += 0.5;
  world.flush();
  assertMatch(t, world.lastError, {
    code: 'DEADLINE_EXCEEDED',
    message: /^\w+ on shard \d+: not sent: .*serverIsBusy/,
  });
});
