import t from 'tap';
import { transactionMsMax } from '../../../src/base/limits.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import { TransactionStep } from '../../../src/gen/skerry/v1/kv.js';
import type { Command } from '../../../src/net/wire/entry_codec.js';
import type { Mutation, WriteCommand } from '../../../src/net/wire/kv_codec.js';
import { decodeRow } from '../../../src/net/wire/row_codec.js';
import { keyLocksMax, lockTableLimits } from '../../../store/limits.js';
import type { WriteOutcome } from '../../../store/shard/write_outcome.js';
import { LockTable } from '../../../store/transactions/lock_table.js';
import { assertMatch } from '../../support/assertions.js';
import { del, delRange, locksOf, MachineDriver, set, split, testShard, write } from '../support/machine_driver.js';

type Step = NonNullable<TransactionStep['step']>;

const id = { sessionId: 7, number: 1 };
const other = { sessionId: 8, number: 1 };
const primaryKey = Buffer.from('primary');

function step(content: Step, mutations: readonly Mutation[] = [], more: Partial<WriteCommand> = {}): Command {
  return write(mutations, { ...more, transaction: Buffer.from(TransactionStep.encode({ step: content }).finish()) });
}
const prepare = (mutations: readonly Mutation[], more: Partial<WriteCommand> = {}, name = id): Command =>
  step({ $case: 'prepare', value: { id: name, primaryKey, clock: 0 } }, mutations, more);
const commit = (mutations: readonly Mutation[], revision: number, keys: string[]): Command =>
  step(
    {
      $case: 'commit',
      value: { id, primaryKey, earliest: revision, latest: revision, keys: keys.map((key) => Buffer.from(key)) },
    },
    mutations,
  );
const settle = (revision: number, ...keys: string[]): Command =>
  step({
    $case: 'settle',
    value: { settlements: keys.map((key) => ({ id, key: Buffer.from(key), revision })) },
  });
const ask = (revision: number): Command => step({ $case: 'ask', value: { id, primaryKey, revision, clock: 0 } });
const check = (key: string, revision: number): Partial<WriteCommand> => ({
  checks: [{ key: Buffer.from(key), revision }],
});

function revisionOf(outcome: WriteOutcome | undefined): number {
  if (outcome?.kind !== 'written') throw new Error(`not written: ${outcome?.kind ?? 'nothing'}`);
  return outcome.revision;
}

t.test('a prepared write is applied when its lock is resolved, with the commit revision', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  driver.stampMs = 1_000;
  await driver.entry(write([set('b', 'old')]));
  const [prepared] = await driver.entry(prepare([set('a', '1'), del('b')]));
  t.equal(await driver.get('a'), null);
  t.equal(await driver.get('b'), 'old');
  const revision = revisionOf(prepared) + 5_000;
  await driver.entry(settle(revision, 'a', 'b'));
  t.equal(await driver.get('a'), '1');
  t.equal(await driver.get('b'), null);
  const [row] = await driver.engine.getMany([driver.machine.shardKeys.engineKey(Buffer.from('a'))]);
  t.equal(row === null || row === undefined ? 0 : decodeRow(row).revision, revision);
  t.ok(driver.machine.revision >= revision, 'later writes have later revisions');
  t.ok(driver.machine.locks.isEmpty);
  t.ok((await locksOf(driver.engine)).isEmpty, 'no row is left');
});

t.test('a rolled-back write is never applied, and resolving its lock twice has no effect', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  await driver.entry(prepare([set('a', '1')]));
  await driver.entry(settle(0, 'a'), settle(9_000_000, 'a'));
  t.equal(await driver.get('a'), null);
});

t.test('a write lock blocks every other write and check of its key', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  await driver.entry(prepare([set('a', '1')]));
  assertMatch(t, await driver.entry(write([set('a', '2')])), [{ kind: 'locked' }]);
  assertMatch(t, await driver.entry(write([set('b', '2')], check('a', 0))), [{ kind: 'locked' }]);
  assertMatch(t, await driver.entry(write([delRange('a', 'b')])), [{ kind: 'locked' }]);
  assertMatch(t, await driver.entry(prepare([set('a', '2')], {}, other)), [{ kind: 'locked' }]);
  assertMatch(t, await driver.entry(write([set('b', '2')])), [{ kind: 'written' }], 'others are free');
});

t.test('a write that hit a lock can be retried with the same sequence once the lock is released', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  await driver.entry(prepare([set('a', '1')]));
  const late = write([set('a', '2')], { sessionId: 5, sequence: 1 });
  assertMatch(t, await driver.entry(late), [{ kind: 'locked' }]);
  await driver.entry(settle(9_000_000, 'a'));
  assertMatch(t, await driver.entry(late), [{ kind: 'written' }]);
  t.equal(await driver.get('a'), '2');
});

t.test('read locks are shared between transactions and block writers', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const revision = revisionOf((await driver.entry(write([set('held', 'x')])))[0]);
  assertMatch(t, await driver.entry(prepare([], check('held', revision))), [{ kind: 'written' }]);
  assertMatch(t, await driver.entry(prepare([], check('held', revision), other)), [{ kind: 'written' }]);
  assertMatch(t, await driver.entry(write([], check('held', revision))), [{ kind: 'written' }]);
  await driver.entry(settle(0, 'held'));
  assertMatch(t, await driver.entry(write([set('held', 'y')])), [{ kind: 'locked' }], 'the other one still has it');
});

t.test('a transaction must wait when a key has reached its limit of read locks', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const one = (number: number): Command => prepare([], check('held', 0), { sessionId: 9, number });
  const outcomes = await driver.entry(...Array.from({ length: keyLocksMax }, (_, at) => one(at + 1)));
  t.ok(outcomes.every(({ kind }) => kind === 'written'));
  assertMatch(t, await driver.entry(one(keyLocksMax + 1)), [{ kind: 'locked', lock: { id: { number: 1 } } }]);
  assertMatch(t, await driver.entry(write([], check('held', 0))), [{ kind: 'written' }], 'others are not concerned');
});

t.test('a read-locked entry is not seen as expired until the lock is resolved', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  driver.stampMs = 1_000;
  const lease: Mutation = { kind: 'set', key: Buffer.from('lease'), value: Buffer.from('me'), expireInMs: 500 };
  const revision = revisionOf((await driver.entry(write([lease])))[0]);
  assertMatch(t, await driver.entry(prepare([], check('lease', revision))), [{ kind: 'written' }]);
  driver.stampMs = 2_000;
  assertMatch(t, await driver.entry(write([], check('lease', 0))), [{ kind: 'locked' }]);
  await driver.entry(settle(0, 'lease'));
  assertMatch(t, await driver.entry(write([], check('lease', 0))), [{ kind: 'written' }]);
});

t.test('replicas agree on an entry that expired before it was locked, with or without its row', async (t) => {
  const lease: Mutation = { kind: 'set', key: Buffer.from('lease'), value: Buffer.from('me'), expireInMs: 500 };
  for (const isRemoved of [false, true]) {
    const driver = new MachineDriver(new MemoryEngine());
    driver.stampMs = 1_000;
    await driver.entry(write([lease]));
    driver.stampMs = 2_000;
    await driver.entry();
    if (isRemoved) {
      const batch = driver.engine.newBatch();
      batch.delete(driver.machine.shardKeys.engineKey(lease.key));
      await driver.engine.write(batch);
    }
    assertMatch(t, await driver.entry(prepare([], check('lease', 0))), [{ kind: 'written' }]);
    assertMatch(t, await driver.entry(write([], check('lease', 0))), [{ kind: 'written' }], `removed: ${isRemoved}`);
  }
});

t.test('a prepare step whose check fails locks nothing', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  assertMatch(t, await driver.entry(prepare([set('a', '1')], check('b', 5))), [
    { kind: 'conflict', failedChecks: [0] },
  ]);
  t.ok(driver.machine.locks.isEmpty);
});

t.test('a status query finds the commit record until it is resolved', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  driver.stampMs = 1_000;
  const [written] = await driver.entry(commit([set('primary', '1')], 3_000_000, ['x', 'y']));
  const revision = revisionOf(written);
  t.ok(revision > 3_000_000, 'it is above the revision of the prepare step');
  assertMatch(t, await driver.entry(ask(1)), [
    { kind: 'status', status: { kind: 'committed', revision, keys: [Buffer.from('x'), Buffer.from('y')] } },
  ]);
  assertMatch(t, await driver.entry(write([set('primary', '2')])), [{ kind: 'written' }], 'a record locks nothing');
  await driver.entry(settle(revision, 'primary'));
  assertMatch(t, await driver.entry(ask(3_000_000)), [{ kind: 'status', status: { kind: 'pending' } }]);
  t.equal(await driver.get('primary'), '2');
});

t.test('a transaction that misses its commit deadline can never commit, and its status says so', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const prepared = 1_000_000_000;
  driver.stampMs = 1_000_000 + transactionMsMax;
  assertMatch(t, await driver.entry(ask(prepared)), [{ kind: 'status', status: { kind: 'pending' } }]);
  assertMatch(t, await driver.entry(commit([set('primary', '1')], prepared, ['x'])), [{ kind: 'late' }]);
  assertMatch(t, await driver.entry(ask(prepared)), [{ kind: 'status', status: { kind: 'expired' } }]);
  t.equal(await driver.get('primary'), null);
});

t.test('locks survive restarts, splits and merges', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  await driver.entry(prepare([set('a', '1'), set('x', '2')]));
  const restarted = await driver.restarted();
  assertMatch(t, await restarted.entry(write([set('a', '0')])), [{ kind: 'locked' }]);

  const newShard = testShard({
    shardId: 2,
    replicas: testShard().replicas.map((r) => ({ ...r, replicaId: r.replicaId + 10 })),
  });
  await driver.entry(split({ epoch: { confVer: 1, version: 1 }, splitKey: Buffer.from('m'), newShard }));
  t.equal(driver.machine.locks.size, 1);
  const locks = driver.host.children[0]?.state.locks ?? new LockTable();
  t.equal(locks.size, 1);
  assertMatch(t, locks.findReadConflict(driver.machine.shardKeys.engineKey(Buffer.from('x'))), { lock: { id } });
  driver.machine.locks.take(locks);
  t.equal(driver.machine.locks.size, 2, 'as a merge does');
});

t.test('a transaction must wait when the shard has reached the lock limit of cluster version 2', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  driver.clusterVersion = 2;
  for (let from = 0; from < lockTableLimits.count; from += 4_096) {
    const keys = Array.from({ length: 4_096 }, (_, at) => set(`key ${from + at}`, ''));
    assertMatch(t, await driver.entry(prepare(keys)), [{ kind: 'written' }]);
  }
  const [refused] = await driver.entry(prepare([set('one more', '')], {}, other));
  assertMatch(t, refused, { kind: 'locked', lock: { id } });
  assertMatch(t, await driver.entry(write([set('one more', '')])), [{ kind: 'written' }], 'plain writes continue');
  await driver.entry(settle(0, 'key 0'));
  assertMatch(t, await driver.entry(prepare([set('another', '')], {}, other)), [{ kind: 'written' }]);
});
