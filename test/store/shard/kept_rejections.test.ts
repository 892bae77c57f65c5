import t from 'tap';
import { firstVersions } from '../../../src/migration/shards/first_versions.js';
import { type Check, fenceRevision, type Mutation, type WriteCommand } from '../../../src/net/wire/kv_codec.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import { del, MachineDriver, set, write } from '../support/machine_driver.js';
import { first, recent } from '../support/session_writes.js';

const isAbsent = (key: string): Check => ({ key: Buffer.from(key), revision: 0 });
const add = (key: string): Mutation => ({ kind: 'fold', key: Buffer.from(key), by: 'sum', operand: Buffer.alloc(8) });
const checks = 'a b c d e f g h i j k'.split(' ').map(isAbsent);
const conflict = { kind: 'conflict', failedChecks: [1, 9], current: null };
const notCounter = { kind: 'counterFailed', key: Buffer.from('j'), reason: 'NOT_A_COUNTER' };

function fence(sequence: number, more: Partial<WriteCommand> = {}): ReturnType<typeof write> {
  return write([], { ...recent(1, sequence), checks: [{ key: Buffer.from('a'), revision: fenceRevision }], ...more });
}

/** Rejects the writes 1 and 2, removes the reasons with write 3, and restarts. */
async function rejectAndOvertake(clusterVersion: number): Promise<MachineDriver> {
  const driver = new MachineDriver(new MemoryEngine());
  driver.clusterVersion = clusterVersion;
  await driver.entry(write([set('b', 'text'), set('j', 'text')]));
  await driver.entry(
    write([set('a', '1')], { ...first(1, 1), checks }),
    write([add('a'), add('j')], first(1, 2)),
    write([del('b'), del('j')], first(1, 3)),
  );
  return driver.restarted();
}

const retries = (): ReturnType<typeof write>[] => [
  write([set('a', '1')], { ...recent(1, 1), checks }),
  write([add('a'), add('j')], recent(1, 2)),
];

t.test('a retry gets the first rejection, and so does a fence that wants it', async (t) => {
  const driver = await rejectAndOvertake(firstVersions.keptRejections);
  t.strictSame(await driver.entry(...retries()), [conflict, notCounter]);
  t.strictSame(await driver.entry(fence(1, { wantsReason: true }), fence(2, { wantsReason: true })), [
    { ...conflict, isReason: true },
    { ...notCounter, key: undefined },
  ]);
  const barred = { kind: 'conflict', failedChecks: [0], current: null, wasUnseen: false };
  t.strictSame(await driver.entry(fence(1), fence(2)), [barred, barred], 'released clients get what they know');
  t.equal(await driver.get('a'), null);
});

t.test('a repeated fence still says that the write was unseen, and the write stays barred', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const unseen = { kind: 'conflict', failedChecks: [0], current: null, wasUnseen: true };
  const outcomes = await driver.entry(fence(1), write([set('a', '1')], first(1, 1)), fence(1));
  t.strictSame(outcomes, [unseen, { kind: 'sessionExpired', sessionId: 1 }, unseen]);
});

t.test('a rejection from before the version keeps no reason, and its write is never applied', async (t) => {
  const driver = await rejectAndOvertake(firstVersions.keptRejections - 1);
  const expired = { kind: 'sessionExpired', sessionId: 1 };
  t.strictSame(await driver.entry(...retries()), [expired, expired]);
});
