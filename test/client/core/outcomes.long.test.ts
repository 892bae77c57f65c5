import { getEventListeners } from 'node:events';
import { queryObjects } from 'node:v8';
import t from 'tap';
import { SkerryClient } from '../../../src/client/index.js';
import { waitingOpBytes } from '../../../src/client/limits.js';
import { WriteOperation } from '../../../src/client/core/router/operation.js';
import { assertMatch } from '../../support/assertions.js';
import { MockServers, failure } from '../support/mock_servers.js';
import { errorOf, keyIn, setUp } from '../support/set_up.js';

const notLeader = failure('no leader', {
  $case: 'notLeader',
  value: { shardId: 100, leaderReplicaId: 0, leaderStoreId: 0, term: 6 },
});

/** Writes to every shard, so that later operations have a session and a connection and are sent immediately. */
async function warmUp(cluster: MockServers, client: SkerryClient): Promise<void> {
  for (const shardId of cluster.shards.keys()) await client.set(keyIn(cluster, shardId), 'warm');
}

t.test('a write that certainly had no effect fails with DEADLINE_EXCEEDED and names the last failure', async (t) => {
  const { cluster, client } = await setUp(t);
  cluster.fault = () => notLeader;
  const write = (key: string) => errorOf(client.set(key, 'x', { timeoutMs: 3_000 }));
  let error = await write('k');
  // If an attempt is in flight at the deadline, the client cannot be certain, so that write shows nothing.
  for (let left = 5; left > 0 && error.message.includes('it was waiting for a response'); left--) {
    error = await write(`k${left}`);
  }
  t.equal(error.code, 'DEADLINE_EXCEEDED');
  t.equal(error.retryable, true);
  t.match(error.message, /notLeader/);
  assertMatch(t, error.cause, { name: 'SkerryError', code: 'NOT_LEADER' });
  t.equal(cluster.applied.size, 0);
});

t.test('a write that gets no response fails with UNDETERMINED', async (t) => {
  const { cluster, client } = await setUp(t);
  // Open the session and the connection, so that the next write is sent immediately.
  await client.set('k', '');
  cluster.fault = () => 'ignore';
  const error = await errorOf(client.set('k', 'x', { timeoutMs: 1_000 }));
  t.equal(error.code, 'UNDETERMINED');
  t.equal(error.retryable, false);
});

t.test('a read that gets no response fails with DEADLINE_EXCEEDED', async (t) => {
  const { cluster, client } = await setUp(t);
  cluster.fault = () => 'ignore';
  t.equal((await errorOf(client.get('k', { timeoutMs: 150 }))).code, 'DEADLINE_EXCEEDED');
  t.equal((await errorOf(client.get('k', { deadline: new Date(Date.now() + 100) }))).code, 'DEADLINE_EXCEEDED');
});

t.test('after an attempt with an unknown outcome, later rejections leave the write undetermined', async (t) => {
  const { cluster, client } = await setUp(t);
  await client.set('k', '');
  let asked = 0;
  cluster.fault = () => (++asked === 1 ? 'breakBefore' : notLeader);
  const error = await errorOf(client.set('k', 'x', { timeoutMs: 2_000 }));
  t.ok(asked > 1);
  t.equal(error.code, 'UNDETERMINED');
});

const expired = failure('who are you', { $case: 'sessionExpired', value: { sessionId: 9_000 } });

t.test('a retry of a possibly applied write fails immediately with UNDETERMINED if the session expired', async (t) => {
  const { cluster, client } = await setUp(t);
  let asked = 0;
  cluster.fault = () => (++asked === 1 ? 'breakBefore' : expired);
  const error = await errorOf(client.set('k', 'x'));
  t.equal(error.code, 'UNDETERMINED');
  t.equal(asked, 2);
});

t.test('a write gets a new sequence number if its old one expired before any attempt was applied', async (t) => {
  const { cluster, client } = await setUp(t);
  let asked = 0;
  cluster.fault = () => (++asked === 1 ? expired : null);
  await client.set('k', 'x');
  const sequences = cluster.operations.map(({ op }) => (op.op?.$case === 'write' ? op.op.value.sequence : 0));
  t.strictSame(sequences, [1, 2]);
  t.equal((await client.get('k'))?.toString(), 'x');
});

t.test('an invalid-argument error from a store is final, and means that no attempt was applied', async (t) => {
  const { cluster, client } = await setUp(t);
  let asked = 0;
  const rejection = failure('too large here', {
    $case: 'invalidArgument',
    value: { field: 'value', reason: 'VALUE_TOO_LARGE' },
  });
  cluster.fault = () => (++asked === 1 ? 'breakBefore' : rejection);
  const error = await errorOf(client.set('k', 'x'));
  t.equal(error.code, 'INVALID_ARGUMENT');
  t.equal(error.details['reason'], 'VALUE_TOO_LARGE');
});

t.test('a timeout reports that the placement service had no route', async (t) => {
  const { cluster, client } = await setUp(t);
  cluster.withholdWatch = true;
  cluster.shards.clear();
  cluster.publishQuietly();
  const late = await SkerryClient.connect({ placement: cluster.placement });
  t.teardown(() => late.close());
  const error = await errorOf(late.get('k', { timeoutMs: 200 }));
  t.equal(error.code, 'DEADLINE_EXCEEDED');
  t.match(error.message, /route|shard/);
  t.equal(client.stats().inFlight, 0);
});

t.test('the first write of a connected client does not need the placement service', async (t) => {
  const { cluster, client } = await setUp(t);
  await client.get('k');
  cluster.killPlacement();
  await client.set('k', 'x');
  t.equal((await client.get('k'))?.toString(), 'x');
});

t.test('without a session writes fail and reads do not', async (t) => {
  const cluster = await MockServers.start();
  cluster.placementFault = (method) =>
    method === 'allocateIds'
      ? failure('nobody leads', { $case: 'placementUnavailable', value: { leaderAddress: '' } })
      : null;
  const client = await SkerryClient.connect({ placement: cluster.placement });
  t.teardown(() => {
    client.close();
    cluster.stop();
  });
  t.equal(await client.get('k'), null);
  const before = queryObjects(WriteOperation);
  const error = await errorOf(client.set('k', 'x', { timeoutMs: 200 }));
  t.equal(error.code, 'DEADLINE_EXCEEDED');
  t.equal(queryObjects(WriteOperation), before, 'nothing keeps a write that is over');
  cluster.placementFault = () => null;
  await client.set('k', 'x');
  t.equal((await client.get('k'))?.toString(), 'x');
});

t.test('an abort rejects immediately and reports whether a write may have been applied', async (t) => {
  const { cluster, client } = await setUp(t);
  await client.set('k', 'x');
  const controller = new AbortController();
  cluster.fault = () => {
    setImmediate(() => controller.abort(new Error('enough')));
    return 'ignore';
  };
  const error = await errorOf(client.set('k', 'y', { signal: controller.signal }));
  t.equal(error.code, 'ABORTED');
  t.equal(error.details['maybeApplied'], true);
  assertMatch(t, error.cause, { message: 'enough' });
  const already = await errorOf(client.get('k', { signal: controller.signal }));
  t.equal(already.code, 'ABORTED');
  t.equal(client.stats().inFlight, 0);
});

t.test('an aborted batch is not sent when the same abort unblocks it', async (t) => {
  const { cluster, client } = await setUp(t, { shards: 2 });
  const keys = [keyIn(cluster, 100), keyIn(cluster, 101)];
  const write = (value: string, signal?: AbortSignal): Promise<unknown> =>
    client.batchWrite(
      keys.map((key) => ({ type: 'set', key, value })),
      signal === undefined ? {} : { signal },
    );
  await write('before');
  const controller = new AbortController();
  const asked = new Promise<void>((resolve) => {
    let parts = 0;
    cluster.fault = () => {
      if (++parts === keys.length) resolve();
      return 'ignore';
    };
  });
  const outcomes = ['first', 'second'].map((value) => errorOf(write(value, controller.signal)));
  await asked;
  cluster.fault = () => null;
  cluster.operations.length = 0;
  controller.abort();
  const [first, second] = await Promise.all(outcomes);
  t.equal(first?.details['maybeApplied'], true);
  t.equal(second?.code, 'ABORTED');
  t.not(second?.details['maybeApplied'], true);
  for (const key of keys) t.equal((await client.get(key))?.toString(), 'before');
  await write('after');
  t.equal(cluster.writes.filter(({ tookEffect }) => tookEffect).length, 2 * keys.length);
  t.equal(client.stats().inFlight, 0);
});

t.test('operations that share a signal share one listener, which is removed when they finish', async (t) => {
  const { cluster, client } = await setUp(t, { shards: 20 });
  const { signal } = new AbortController();
  const keys = Array.from({ length: 100 }, (_, i) => `k${i}`);
  await client.batchGet(keys, { signal });
  t.equal(getEventListeners(signal, 'abort').length, 0);

  const giveUp = new AbortController();
  cluster.fault = () => 'ignore';
  const outcomes = keys.map((key) => errorOf(client.get(key, { signal: giveUp.signal })));
  const parts = errorOf(client.batchGet(keys, { signal: giveUp.signal }));
  t.equal(getEventListeners(giveUp.signal, 'abort').length, 1);
  giveUp.abort();
  for (const { code } of await Promise.all([...outcomes, parts])) if (code !== 'ABORTED') t.fail(code);
  t.equal(getEventListeners(giveUp.signal, 'abort').length, 0);
});

t.test('close fails all operations and rejects new ones', async (t) => {
  const { cluster, client } = await setUp(t);
  cluster.fault = () => 'ignore';
  const pending = [errorOf(client.get('a')), errorOf(client.set('b', 'x'))];
  await new Promise((resolve) => setImmediate(resolve));
  client.close();
  client.close();
  for (const error of await Promise.all(pending)) t.equal(error.code, 'CLIENT_CLOSED');
  t.equal((await errorOf(client.get('a'))).code, 'CLIENT_CLOSED');
});

t.test('a client queues operations above the in-flight limits, and rejects them above the queue limits', async (t) => {
  const { cluster, client } = await setUp(t, {}, { inFlightOps: 4, waitingBytes: 6 * (waitingOpBytes + 3) });
  await client.set('warm', 'up');
  let seenAtOnce = 0;
  cluster.fault = () => {
    seenAtOnce = Math.max(seenAtOnce, client.stats().inFlight);
    return null;
  };
  const all = Array.from({ length: 20 }, (_, i) =>
    client.set(`k${i}`, '').then(
      () => 'done',
      (error: unknown) => (error instanceof Error && 'code' in error ? error.code : error),
    ),
  );
  const outcomes = await Promise.all(all);
  t.equal(outcomes.filter((o) => o === 'done').length, 10);
  t.equal(outcomes.filter((o) => o === 'CLIENT_OVERLOADED').length, 10);
  t.equal(seenAtOnce, 4);
});

t.test('a queued operation still times out at its deadline', async (t) => {
  const { cluster, client } = await setUp(t, {}, { inFlightOps: 1 });
  await warmUp(cluster, client);
  cluster.fault = () => 'ignore';
  const [first, second] = await Promise.all([
    errorOf(client.set('a', '', { timeoutMs: 1_500 })),
    errorOf(client.set('b', '', { timeoutMs: 500 })),
  ]);
  t.equal(first.code, 'UNDETERMINED');
  t.equal(second.code, 'DEADLINE_EXCEEDED', 'it was never sent');
  t.equal(cluster.applied.size, cluster.shards.size, 'only the earlier write was applied');
  const key = keyIn(cluster, 100);
  cluster.fault = () => null;
  await client.set(key, 'x');
});

t.test('a partly applied batch is never reported as having no effect', async (t) => {
  const { cluster, client } = await setUp(t);
  await warmUp(cluster, client);
  const refused = keyIn(cluster, 101);
  cluster.fault = (op) => (op.shardId === 101 ? notLeader : null);
  const error = await errorOf(
    client.batchWrite(
      [keyIn(cluster, 100), refused].map((key) => ({ type: 'set', key, value: '' }) as const),
      { timeoutMs: 1_000 },
    ),
  );
  t.equal(error.code, 'UNDETERMINED');
  assertMatch(t, error.details, { partsApplied: 1, parts: 2 });
  assertMatch(t, error.cause, { code: 'DEADLINE_EXCEEDED' });
});
