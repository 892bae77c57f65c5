import * as fc from 'fast-check';
import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { noKeys, type Operation, WriteOperation } from '../../../src/client/core/router/operation.js';
import { Router } from '../../../src/client/core/router/router.js';
import type { RouterLimits } from '../../../src/client/core/router/router_port.js';
import { SuspendableWrite } from '../../../src/client/core/router/suspendable_write.js';
import type { SkerryError } from '../../../src/client/errors.js';
import { inFlightOpsInitial, sequenceSpanMax, waitingOpBytes } from '../../../src/client/limits.js';
import { Error as ErrorReply } from '../../../src/gen/skerry/v1/error.js';
import { Keyspace, ReplicaRole, ShardRoute } from '../../../src/gen/skerry/v1/meta.js';
import { encodeErrorResult, encodeWriteResult, ResultKind } from '../../../src/net/wire/kv_codec.js';

const applied = encodeWriteResult({ applied: true, current: null, revision: 1, failedChecks: [], findings: [] });
const toKey = (shard: number, rest = ''): Buffer => Buffer.from(String(shard).padStart(5, '0') + rest);
/** The queue capacity in bytes for this many one-byte operations. */
const capacityFor = (operations: number): number => operations * (waitingOpBytes + 1);

/** A router on a manual clock, whose stores respond only when the test says so. */
class Client {
  readonly router: Router;
  readonly failures: { readonly shard: number; readonly code: string }[] = [];
  sent: Operation[] = [];
  nowMs = 0;
  #writes = 0;

  constructor(limits: Partial<RouterLimits>, shards = 2, stores = 1) {
    const ignore = (): void => undefined;
    const port = {
      ...{ connect: ignore, probe: ignore, withdraw: ignore, lookUp: ignore, openSession: ignore },
      send: (_storeId: number, operation: Operation): void => {
        if (this.router.prepare(operation, 1, this.nowMs)) this.sent.push(operation);
      },
      listOutstanding: () => [],
      nextTurn: (fn: () => void): void => fn(),
    };
    const runtime = { nowMs: () => this.nowMs, random: () => 0.5 };
    const defaults = { inFlightOps: 4_096, inFlightBytes: 1e9, waitingBytes: 1e9 };
    this.router = new Router(Keyspace.create({ keyspaceId: 1 }), runtime, port, { ...defaults, ...limits });
    for (let at = 0; at < shards; at++) this.route(at, at + 1, 1, 1 + (at % stores));
    this.router.sessionOpened(1);
  }

  route(from: number, to: number, version: number, storeId = 1): void {
    const replicas = [{ replicaId: 1, storeId, role: ReplicaRole.VOTER }];
    const span = { startKey: toKey(from), endKey: toKey(to) };
    const shard = { keyspaceId: 1, shardId: from + 1, ...span, epoch: { confVer: 1, version }, replicas };
    this.router.applyRoutes([ShardRoute.create({ shard, leaderStoreId: storeId, term: 1 })]);
  }

  write(shard: number, bytes = 1, timeoutMs = 10_000, name = `/${this.#writes++}`): Operation {
    const key = toKey(shard, name);
    const reject = ({ code }: SkerryError): void => void this.failures.push({ shard, code });
    const init = { key, consistency: 0, deadlineMs: this.nowMs + timeoutMs, bytes, reject };
    const write = new WriteOperation(init, noKeys, [{ kind: 'delete', key }], () => undefined);
    if (this.router.admits(timeoutMs)) this.router.submit(write, true);
    else this.router.refuse(reject);
    return write;
  }

  writeMany(count: number, shard: number, bytes = 1): Operation[] {
    return Array.from({ length: count }, () => this.write(shard, bytes));
  }

  /** Responds to the selected operations, and returns their number. */
  respond(isSelected: (operation: Operation) => boolean): number {
    const selected = new Set(this.sent.filter(isSelected));
    this.sent = this.sent.filter((operation) => !selected.has(operation));
    for (const operation of selected) this.router.handleResponse(operation, ResultKind.write, applied);
    return selected.size;
  }

  /** Rejects all operations that have been sent. */
  reject(detail: ErrorReply['detail']): void {
    const body = encodeErrorResult(ErrorReply.create({ detail }));
    for (const operation of this.sent.splice(0)) this.router.handleResponse(operation, ResultKind.error, body);
  }

  pass(ms: number): void {
    this.router.advance((this.nowMs += ms));
  }
}

const statesOf = (operations: readonly Operation[]): string => operations.map(({ state }) => state).join(' ');

t.test('when the window is full, operations queue in order, and are rejected above the queue limit', async (t) => {
  const client = new Client({ inFlightOps: 2, waitingBytes: capacityFor(2) });
  const writes = client.writeMany(5, 0);
  t.equal(statesOf(writes), 'sent sent waiting waiting done');
  client.respond((write) => write === writes[0]);
  t.equal(statesOf(writes), 'done sent sent waiting done');
});

t.test('bytes are limited too, but an oversized operation is admitted alone', async (t) => {
  const client = new Client({ inFlightBytes: 100 });
  const writes = [500, 1, 79, 1].map((bytes) => client.write(0, bytes));
  t.equal(statesOf(writes), 'sent waiting waiting waiting');
  client.respond(() => true);
  t.equal(statesOf(writes), 'done sent sent waiting');
});

for (const limits of [{ inFlightOps: 50 }, { inFlightBytes: 50 }]) {
  t.test(`a silent shard leaves memory to another one, with ${JSON.stringify(limits)}`, async (t) => {
    const client = new Client({ ...limits, waitingBytes: capacityFor(200) });
    client.writeMany(1_000, 0);
    t.equal(client.router.pending, 250);
    const writes = client.writeMany(50, 1);
    t.equal(client.router.pending, 250);
    while (client.respond(({ shardId }) => shardId === 2) > 0);
    t.ok(writes.every(({ done }) => done));
    t.ok(client.failures.every(({ shard }) => shard === 0));
  });
}

t.test('counts and limits hold for any sequence of events, and every operation finishes', async () => {
  const step = fc.tuple(fc.constantFrom('write', 'write', 'respond', 'abort'), fc.nat(60));
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 200, size: 'max' }), (steps) => {
      const client = new Client({ inFlightOps: 5, inFlightBytes: 100, waitingBytes: capacityFor(20) }, 4, 2);
      let known: Operation[] = [];
      for (const [event, n] of steps) {
        const one = known[n % known.length];
        if (event === 'write') known.push(client.write(n % 4, n));
        else if (event === 'respond') client.respond((write) => write === one);
        else if (one !== undefined) client.router.abort(one, null);
        known = known.filter(({ done }) => !done);
        const sizes = known.filter(({ state }) => state === 'sent').map(({ bytes }) => bytes);
        const { inFlight, waiting } = client.router.stats();
        if (inFlight > 5 || inFlight + waiting > 25 || sizes.reduce((a, b) => a + b, 0) - Math.max(0, ...sizes) > 100)
          return false;
        if (inFlight !== sizes.length || waiting !== known.length - inFlight) return false;
      }
      while (client.respond(() => true) > 0);
      return known.every(({ done }) => done);
    }),
  );
});

t.test('the queue does not retain an operation that has left it, because it may have a large result', async (t) => {
  const client = new Client({ inFlightOps: 1 });
  const second = new WeakRef(must(client.writeMany(4, 0)[1], 'the second write'));
  client.respond(() => true);
  client.respond(() => true);
  // A weak reference keeps its target until the end of the current job.
  await setImmediate();
  setFlagsFromString('--expose-gc');
  (runInNewContext('gc') as () => void)();
  t.equal(second.deref(), undefined);
  t.equal(client.router.stats().waiting, 1);
});

for (const [name, servedPerStep] of [
  ['an overloaded', 5],
  ['a frozen', 0],
] as const) {
  t.test(`${name} store with a thousand shards has one window, and affects no other store`, async (t) => {
    const client = new Client({}, 3_000, 3);
    let served = 0;
    for (let step = 0; step < 500; step++) {
      for (let at = 0; at < 15; at++) client.write(3 * ((15 * step + at) % 1_000), 1, 2_000);
      client.write(3 * step + 1, 1, 50);
      client.pass(10);
      let left: number = servedPerStep;
      client.respond(({ storeId, done }) => storeId !== 1 || (left-- > 0 && (done || ++served > 0)));
    }
    t.ok(client.router.stats().inFlight <= inFlightOpsInitial);
    t.ok(served >= 0.9 * 500 * servedPerStep, `${served} were served in time`);
    t.ok(client.failures.every(({ shard }) => shard % 3 === 0));
    t.ok(client.failures.some(({ code }) => code === 'CLIENT_OVERLOADED'));
  });
}

t.test('the window of a distant store grows although no response meets the usual target', async (t) => {
  const client = new Client({});
  client.writeMany(3_000, 0);
  for (let trip = 0; trip < 5; trip++) {
    client.pass(400);
    client.respond(() => true);
  }
  t.ok(client.sent.length > inFlightOpsInitial);
});

for (const change of ['no change', 'a split', 'a merge'] as const) {
  t.test(`new writes wait for one whose outcome they could evict, after ${change}`, async (t) => {
    const client = new Client({});
    if (change === 'a split') client.route(0, 2, 2);
    const oldest = client.write(1);
    const serveOthers = (): void => {
      while (client.respond((write) => write !== oldest) > 0);
    };
    client.writeMany(1_000, change === 'no change' ? 1 : 0);
    serveOthers();
    if (change !== 'no change') client.route(change === 'a split' ? 1 : 0, 2, 3);
    client.writeMany(sequenceSpanMax - 1_000, 1);
    serveOthers();
    t.equal(client.router.stats().waiting, 1);
    client.respond(() => true);
    t.equal(client.router.stats().waiting, 0);
  });
}

t.test('a write that has met a lock does not deadlock with the burst that it queues behind', async (t) => {
  const client = new Client({});
  client.write(0);
  client.reject({ $case: 'keyLocked', value: {} });
  client.writeMany(sequenceSpanMax + 100, 0);
  client.pass(100);
  while (client.respond(() => true) > 0);
  t.equal(client.router.pending, 0);
  t.strictSame(client.failures, []);
});

for (const limit of ['clock_unverified', 'clock_step']) {
  t.test(`writes with a TTL that wait for ${limit} hold up no other call`, async (t) => {
    const client = new Client({});
    client.writeMany(2 * inFlightOpsInitial, 0);
    while (client.sent.length > 0) client.reject({ $case: 'serverIsBusy', value: { limit, retryAfterMs: 1_000 } });
    t.equal(client.write(0).state, 'sent');
    client.pass(500);
    t.equal(client.sent.length, 1, 'the retry delay is respected');
    client.pass(600);
    while (client.respond(() => true) > 0);
    t.equal(client.router.pending, 0);
  });
}

t.test('the next attempt of a two-phase commit goes before new operations', async (t) => {
  let attempts = 0;
  class Commit extends SuspendableWrite {
    override onSuspended(): void {
      attempts++;
    }
  }
  const client = new Client({});
  const init = { key: toKey(0), consistency: 0, deadlineMs: 10_000, bytes: 1, reject: () => t.fail('rejected') };
  const commit = new Commit(init, [toKey(1)], [], () => undefined);
  client.router.submit(commit);
  client.writeMany(2 * inFlightOpsInitial, 0);
  client.router.resume(commit);
  t.equal(attempts, 2);
});

for (const name of [undefined, 'one key']) {
  t.test(`inFlightOps adds to waitingBytes for writes of ${name ?? 'distinct keys'}`, async (t) => {
    const client = new Client({ inFlightOps: 100, waitingBytes: capacityFor(10) });
    for (let at = 0; at < 120; at++) client.write(0, 1, 10_000, name);
    t.equal(client.router.pending, 110);
  });
}
