import t from 'tap';
import { commandOpsMax } from '../../../src/base/limits.js';
import { type Ticket, TransactionRequest } from '../../../src/gen/skerry/gateway/v1/gateway.js';
import { idempotencyTag } from '../../../src/net/wire/client_rows.js';
import { startCluster } from '../../../src/testing/index.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { bytes, Caller, deleteOf, gatewayFor, incrementOf, messageOf, putOf } from './support.js';

const cluster = await startCluster({ stores: 1, keyspace: { splitKeys: ['g', 'p'] } });
t.teardown(() => cluster.stop());
const kv = await cluster.connect();
const one = new Caller(t, (await gatewayFor(t, cluster)).address);
const other = new Caller(t, (await gatewayFor(t, cluster)).address);

let lastSequence = 0;
function issue(key: string): Ticket {
  const sequence = ++lastSequence;
  return { sessionId: 2 ** 51, sequence, ackedBelow: sequence, key: bytes(key), issuedAtMs: Math.floor(cluster.now()) };
}

const read = async (...keys: string[]): Promise<unknown[]> => (await kv.getMany(keys)).map(({ value }) => value);
const expired = { status: 'FAILED_PRECONDITION', info: { reason: 'TICKET_EXPIRED', may_be_applied: 'false' } };

t.test('all attempts at all gateways get the results of one commit, which stores no record', async (t) => {
  await kv.set('a gone', 1);
  const mutations = [incrementOf('z', 3), incrementOf('h', 2), deleteOf('a gone'), putOf('h2', ''), incrementOf('a')];
  const request = { mutations, ticket: issue('h') };
  const [first, ...retries] = [
    ...(await Promise.all([one.write(request), other.write(request)])),
    await other.write(request),
  ];
  t.strictSame(
    first.results.map(({ found, counter }) => found || counter),
    ['3', '2', true, '0', '1'],
  );
  t.strictSame(retries, [first, first]);
  t.strictSame(await read('a', 'h', 'z'), [1n, 2n, 3n]);
  t.equal(await kv.raw.count({ prefix: Buffer.of(idempotencyTag) }), 0);
});

for (const checked of ['b', 'y']) {
  t.test(`the outcome of a check of ${checked} holds for later attempts`, async (t) => {
    const write = { checks: [{ key: bytes(checked), revision: 0 }], mutations: [putOf('b', ''), putOf('y', '')] };
    const winner = { ...write, ticket: issue('b') };
    const applied = await one.write(winner);
    t.strictSame([applied.applied, await other.write(winner)], [true, applied]);
    const loser = { ...write, ticket: issue('b') };
    assertMatch(t, await one.write(loser), { applied: false, failedChecks: [0] });
    await kv.atomic().delete('b').delete('y').commit();
    assertMatch(t, await other.write(loser), { applied: false, failedChecks: [] });
    await assertRejects(t, other.write(winner), expired);
    t.strictSame(await read('b', 'y'), [null, null]);
  });
}

t.test('a failed check takes precedence over a counter error in another shard', async (t) => {
  await kv.set('w', 'text');
  const write = { checks: [{ key: bytes('f'), revision: 0 }], mutations: [putOf('f', ''), incrementOf('w')] };
  await assertRejects(t, one.write({ ...write, ticket: issue('f') }), { info: { reason: 'NOT_A_COUNTER' } });
  await kv.delete('w');
  const winner = { ...write, ticket: issue('f') };
  const applied = await one.write(winner);
  await kv.set('w', 'text');
  t.strictSame([applied.applied, await other.write(winner)], [true, applied]);
  assertMatch(t, await one.write({ ...write, ticket: issue('f') }), { applied: false, failedChecks: [0] });
  const mutations = [...write.mutations, putOf('f2', '')];
  assertMatch(t, await one.write({ ...write, mutations }), { applied: false, failedChecks: [0] });
});

t.test('resolving a ticket finds its commit, or prevents it', async (t) => {
  const commit = async (ticket: Ticket) => {
    const stream = one.transaction();
    await stream.attempt();
    const mutations = [incrementOf('c'), incrementOf('x')];
    return stream.exchange(TransactionRequest.create({ request: { $case: 'commit', value: true }, mutations, ticket }));
  };
  const [early, late] = [issue('x'), issue('x')];
  const response = await commit(early);
  const { committed, revision } = await other.resolve('', early);
  t.strictSame([committed, response?.response], [true, { $case: 'committed', value: { revision } }]);
  t.strictSame(await other.resolve('', late), { committed: false, revision: 0 });
  await assertRejects(t, commit(late), expired);
  t.strictSame(await read('c', 'x'), [1n, 1n]);
});

t.test('a ticket that cannot identify its write is rejected', async (t) => {
  const write = { mutations: [putOf('d', '')], ticket: issue('d') };
  const invalid = (reason: string): object => ({ status: 'INVALID_ARGUMENT', info: { field: 'ticket', reason } });
  await assertRejects(t, one.write({ ...write, ticket: { ...write.ticket, sessionId: 0 } }), invalid('OUT_OF_RANGE'));
  await assertRejects(t, one.write({ ...write, mutations: [putOf('e', '')] }), invalid('CONTRADICTORY'));
  await assertRejects(t, one.write({ ...write, idempotencyKey: 'k' }), invalid('CONTRADICTORY'));
  await assertRejects(t, one.writeAndEnqueue({ write, messages: [messageOf('q', 1)] }), invalid('CONTRADICTORY'));
  const checks = Array.from({ length: commandOpsMax }, () => ({ key: bytes('d') }));
  await assertRejects(t, one.write({ ...write, checks }), invalid('BATCH_TOO_LARGE'));
  await one.write(write);
  await assertRejects(t, one.write({ ...write, mutations: [incrementOf('d')] }), invalid('IDEMPOTENCY_KEY_REUSED'));
});
