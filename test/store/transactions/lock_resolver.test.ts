import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { transactionMsMax } from '../../../src/base/limits.js';
import { silentLogger } from '../../../src/base/logger.js';
import { dataKey } from '../../../src/storage/keys.js';
import { TransactionStep } from '../../../src/gen/skerry/v1/kv.js';
import {
  decodeOp,
  decodeWriteCommand,
  encodeResult,
  encodeWriteResult,
  ResultKind,
} from '../../../src/net/wire/kv_codec.js';
import { statusToResult } from '../../../src/net/wire/transaction_status.js';
import { PlacementCalls } from '../../../store/placement/placement_calls.js';
import { LockResolver } from '../../../store/transactions/lock_resolver.js';
import { StoreWorld } from '../support/store_world.js';

t.test('orphaned locks are resolved before their commit record, and within the deadline', async (t) => {
  const world = await StoreWorld.start();
  await world.create(world.shard(1, [1, 2, 3]));
  const { store, runtime } = world.store(await world.leaderOf(1));
  const machine = must(store.replicas.machine(1), 'the shard');
  const settled: string[] = [];
  const lockResolver = new LockResolver({
    clusterId: 1,
    storeId: store.kv.storeId,
    runtime,
    logger: silentLogger,
    replicas: store.replicas,
    members: new PlacementCalls(['placement'], runtime),
    connector: world.placement.connector(store.kv.storeId, runtime),
    execute: (payload) => {
      const { id, body } = decodeOp(payload);
      const { step } = TransactionStep.decode(must(decodeWriteCommand(body).transaction, 'a step'));
      if (step?.$case === 'settle') {
        for (const { key } of step.value.settlements) settled.push(Buffer.from(key).toString());
      }
      const lockedKeys = [Buffer.from('b'), Buffer.from('c')];
      const result = { applied: true, current: null, revision: 7, failedChecks: [], findings: [], lockedKeys };
      return Promise.resolve(encodeResult({ id, kind: ResultKind.write, body: encodeWriteResult(result) }));
    },
    forward: () => Promise.reject(new Error('the leader is here')),
  });
  const { keyspaceId } = machine.shard;
  const id = { sessionId: 9, number: 1 };
  const met = async (key: string, primaryKey: string): Promise<string[]> => {
    const lock = { id, revision: 1, primaryKey: Buffer.from(primaryKey), write: undefined, timeMs: 0 };
    lockResolver.conflict(machine, { key: dataKey(keyspaceId, Buffer.from(key)), lock });
    await world.clock.advance(10);
    return settled.splice(0);
  };
  // A commit record is represented as a lock without a primary key.
  t.strictSame(await met('a', ''), ['b', 'c', 'a']);
  t.strictSame(await met('b', 'a'), ['b', 'c', 'a']);
  t.strictSame(await met('checked', 'a'), ['checked', 'b', 'c', 'a']);

  // The clock was set back by less than the commit deadline, so the lock is from the future only at first.
  const lock = {
    id,
    revision: (runtime.wallMs() + 3_000) * 1000,
    primaryKey: Buffer.alloc(0),
    write: undefined,
    timeMs: 0,
  };
  const endedAfter = async (): Promise<number> => {
    const begun = world.clock.nowMs;
    while (settled.length === 0) {
      lockResolver.conflict(machine, { key: dataKey(keyspaceId, Buffer.from('a')), lock });
      await world.clock.advance(100);
    }
    return world.clock.nowMs - begun;
  };
  t.ok((await endedAfter()) <= transactionMsMax + 200, 'a clock that was set back does not delay the resolution');
  await world.close();
});

t.test('a read lock whose transaction another store rolled back is not released at its deadline', async (t) => {
  const world = await StoreWorld.start();
  await world.create(world.shard(1, [1, 2, 3]));
  const { store, runtime } = world.store(await world.leaderOf(1));
  const machine = must(store.replicas.machine(1), 'the shard');
  const revision = runtime.wallMs() * 1000;
  const settledAt: number[] = [];
  const lockResolver = new LockResolver({
    clusterId: 1,
    storeId: store.kv.storeId,
    runtime,
    logger: silentLogger,
    replicas: store.replicas,
    members: new PlacementCalls(['placement'], runtime),
    connector: world.placement.connector(store.kv.storeId, runtime),
    execute: (payload) => {
      const { id, body } = decodeOp(payload);
      const { step } = TransactionStep.decode(must(decodeWriteCommand(body).transaction, 'a step'));
      if (step?.$case === 'settle') settledAt.push(...step.value.settlements.map((one) => one.revision));
      const isRollback = step?.$case === 'ask' && step.value.rollBack === true;
      const result = statusToResult(isRollback ? { kind: 'rolledBack', clock: revision + 1 } : { kind: 'expired' });
      return Promise.resolve(encodeResult({ id, kind: ResultKind.write, body: encodeWriteResult(result) }));
    },
    forward: () => Promise.reject(new Error('the leader is here')),
  });
  const id = { sessionId: 9, number: 1 };
  const lock = { id, revision, lifetimeMs: 60_000, primaryKey: Buffer.from('a'), write: undefined, timeMs: 0 };
  await lockResolver.resolve(machine, [{ key: dataKey(machine.shard.keyspaceId, Buffer.from('b')), lock }]);
  t.strictSame(settledAt, [revision + 1]);
  await world.close();
});
