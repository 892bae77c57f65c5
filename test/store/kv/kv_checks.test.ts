import t from 'tap';
import type { TypedError } from '../../../src/model/wire_errors.js';
import { type KeyWriters, TransactionStep } from '../../../src/gen/skerry/v1/kv.js';
import type { Mutation, WriteCommand } from '../../../src/net/wire/kv_codec.js';
import { commandOpsMax, keyBytesMax, fullEntryReadsMax } from '../../../src/base/limits.js';
import { checkWrite } from '../../../store/kv/kv_checks.js';
import { deletedRangesMax } from '../../../store/limits.js';
import { ShardKeys } from '../../../store/shard/shard_keys.js';
import { ShardWrite } from '../../../store/shard/shard_write.js';
import { assertMatch } from '../../support/assertions.js';
import { delRange, set, testShard } from '../support/machine_driver.js';

const touch = (key: string): Mutation => ({ kind: 'touch', key: Buffer.from(key), expireInMs: 1_000 });

function validate(mutations: readonly Mutation[], more: Partial<WriteCommand> = {}): TypedError | null {
  const shard = testShard();
  const keys = new ShardKeys(shard);
  const head = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [] };
  return checkWrite(shard, keys, new ShardWrite({ ...head, mutations, ...more }, keys), { allows: () => true });
}

t.test('a settle step with mutations or checks is rejected', async (t) => {
  const settle = TransactionStep.fromPartial({ step: { $case: 'settle', value: { settlements: [] } } });
  const transaction = Buffer.from(TransactionStep.encode(settle).finish());
  t.equal(validate([], { transaction }), null);
  assertMatch(t, validate([set('a', '1')], { transaction }), { detail: { value: { reason: 'MALFORMED' } } });
  const checks = [{ key: Buffer.from('a'), revision: 0 }];
  assertMatch(t, validate([], { transaction, checks }), { detail: { value: { reason: 'MALFORMED' } } });
});

t.test('a commit may list only valid keys, because others could never be resolved', async (t) => {
  const outcome = (key: string): TypedError | null => {
    const primaryKey = Buffer.from('a');
    const value = { id: { sessionId: 1, number: 1 }, primaryKey, earliest: 0, latest: 0, keys: [Buffer.from(key)] };
    const transaction = Buffer.from(TransactionStep.encode({ step: { $case: 'commit', value } }).finish());
    return validate([set('a', '1')], { transaction });
  };
  t.equal(outcome('b'.repeat(keyBytesMax)), null);
  assertMatch(t, outcome('b'.repeat(keyBytesMax + 1)), { detail: { value: { reason: 'KEY_TOO_LARGE' } } });
  assertMatch(t, outcome(''), { detail: { value: { reason: 'KEY_EMPTY' } } });
});

t.test('a group commit has a limited number of members', async (t) => {
  const outcome = (length: number): TypedError | null => {
    const member = { sessionId: 1, ackedBelow: 0, isRecent: true, operands: Buffer.of(), positions: [] };
    const group = { members: Array.from({ length }, (_, at) => ({ ...member, sequence: at + 1 })) };
    const value = {
      id: { sessionId: 1, number: 1 },
      primaryKey: Buffer.from('a'),
      earliest: 0,
      latest: 0,
      keys: [],
      group,
      writers: { keys: [{ laterWrites: [0], operands: Buffer.alloc(0) }] },
    };
    const transaction = Buffer.from(TransactionStep.encode({ step: { $case: 'commit', value } }).finish());
    return validate([set('a', '1')], { transaction });
  };
  t.equal(outcome(commandOpsMax), null);
  assertMatch(t, outcome(commandOpsMax + 1), { detail: { value: { reason: 'BATCH_TOO_LARGE' } } });
});

t.test('the writers of a group commit must match its mutations and members', async (t) => {
  const sum: Mutation = { kind: 'fold', key: Buffer.from('a'), by: 'sum', operand: Buffer.alloc(8) };
  const writers = (...laterWrites: number[]): KeyWriters => {
    return { laterWrites, operands: Buffer.alloc(8 * Math.max(0, laterWrites.length - 1)) };
  };
  const outcome = (mutation: Mutation, keys: KeyWriters[]): TypedError | null => {
    const head = { id: { sessionId: 1, number: 1 }, primaryKey: Buffer.from('a') };
    const value = { ...head, group: { members: [{}, {}] }, writers: { keys } };
    const step = TransactionStep.fromPartial({ step: { $case: 'commit', value } });
    return validate([mutation], { transaction: Buffer.from(TransactionStep.encode(step).finish()) });
  };
  t.equal(outcome(sum, [writers(1, 0)]), null);
  t.equal(outcome(set('a', '1'), [writers(1)]), null);
  const refused = [
    outcome(sum, []),
    outcome(sum, [writers()]),
    outcome(sum, [writers(2, 0)]),
    outcome(sum, [writers(0, 1)]),
    outcome(sum, [writers(1, 1)]),
    outcome(sum, [{ ...writers(1, 0), operands: Buffer.alloc(7) }]),
    outcome(set('a', '1'), [writers(1, 0)]),
    outcome(delRange('a', 'b'), [writers(0)]),
  ];
  for (const error of refused) assertMatch(t, error, { detail: { value: { reason: 'MALFORMED' } } });
});

t.test('a group commit without writers is rejected with the remedy', async (t) => {
  const value = { id: { sessionId: 1, number: 1 }, primaryKey: Buffer.from('a'), group: { members: [{}, {}] } };
  const step = TransactionStep.fromPartial({ step: { $case: 'commit', value } });
  const error = validate([set('a', '1')], { transaction: Buffer.from(TransactionStep.encode(step).finish()) });
  assertMatch(t, error, { message: /upgrade the client to 0\.7\.0/, detail: { value: { reason: 'MALFORMED' } } });
});

t.test('a write may touch a limited number of entries, each only once', async (t) => {
  const touches = Array.from({ length: fullEntryReadsMax - 1 }, (_, at) => touch(`k${at}`));
  t.equal(validate([...touches, set('a', '1')]), null);
  assertMatch(t, validate([...touches, touch('a'), touch('b')]), { detail: { value: { reason: 'BATCH_TOO_LARGE' } } });
  assertMatch(t, validate([...touches, set('k7', '1')]), { detail: { value: { reason: 'KEY_TWICE' } } });
  t.equal(validate([touch('a'), set('b', '1'), set('b', '2')]), null);
});

t.test('the number of range deletes in a write is limited', async (t) => {
  const ranges = Array.from({ length: deletedRangesMax }, (_, at) => delRange(`${at}`, `${at}x`));
  t.equal(validate(ranges), null);
  assertMatch(t, validate([...ranges, delRange('y', 'z')]), { detail: { value: { reason: 'BATCH_TOO_LARGE' } } });
});
