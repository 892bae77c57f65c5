import t from 'tap';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import type { Check, Folding, Mutation } from '../../../src/net/wire/kv_codec.js';
import { decodeRow, type DecodedRow } from '../../../src/net/wire/row_codec.js';
import { ExpiryFilter } from '../../../store/kv/expiry_filter.js';
import type { WriteOutcome } from '../../../store/shard/write_outcome.js';
import { assertMatch } from '../../support/assertions.js';
import { del, MachineDriver, set, swap, write } from '../support/machine_driver.js';

async function entryOf(driver: MachineDriver, key: string): Promise<DecodedRow | null> {
  const { timeUs, shardKeys } = driver.machine;
  const found = await driver.engine.getMany([shardKeys.engineKey(Buffer.from(key))]);
  const [row] = new ExpiryFilter(timeUs, null).live(found);
  return row === null || row === undefined ? null : decodeRow(row);
}

const setFor = (key: string, expireInMs: number): Mutation =>
  ({ ...(set(key, 'v') as object), expireInMs }) as Mutation;
const touch = (key: string, expireInMs: number): Mutation => ({ kind: 'touch', key: Buffer.from(key), expireInMs });
const fold = (key: string, by: Folding, operand: bigint): Mutation => {
  const bytes = Buffer.alloc(8);
  bytes.writeBigInt64BE(operand);
  return { kind: 'fold', key: Buffer.from(key), by, operand: bytes };
};
const check = (key: string, revision: number): Check => ({ key: Buffer.from(key), revision });

function revisionOf(outcome: WriteOutcome | undefined): number {
  if (outcome?.kind !== 'written') throw new Error(`not written: ${outcome?.kind ?? 'nothing'}`);
  return outcome.revision;
}

t.test('revisions follow the leader’s clock and still increase when it goes back', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const at = async (stampMs: number): Promise<number> => {
    driver.stampMs = stampMs;
    return revisionOf((await driver.entry(write([set('a', '1')])))[0]);
  };
  t.equal(await at(1_000), 1_000_000);
  t.equal(await at(500), 1_000_001, 'another leader’s clock is behind');
  const restarted = await driver.restarted();
  t.equal(restarted.machine.revision, 1_000_001);
  t.equal(await at(2_000), 2_000_000);
  t.equal((await entryOf(driver, 'a'))?.revision, 2_000_000);
});

t.test('a write is applied if all checks pass, and otherwise lists the failed ones', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const revision = revisionOf((await driver.entry(write([set('a', '1')])))[0]);
  const attempt = async (...checks: Check[]): Promise<WriteOutcome | undefined> =>
    (await driver.entry(write([set('b', '2')], { checks })))[0];
  assertMatch(t, await attempt(check('a', revision), check('b', 7), check('c', 1)), {
    kind: 'conflict',
    failedChecks: [1, 2],
  });
  assertMatch(t, await attempt(check('a', 0)), { kind: 'conflict', failedChecks: [0] }, 'there is an entry');
  t.equal(await driver.get('b'), null);
  assertMatch(t, await attempt(check('a', revision), check('b', 0)), { kind: 'written' });
  t.equal(await driver.get('b'), '2');
  assertMatch(
    t,
    (await driver.entry(write([], { checks: [check('a', revision)] })))[0],
    { kind: 'written' },
    'checks alone',
  );
});

t.test('a retried write with checks gets the response of its first attempt, also after a restart', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const one = { sessionId: 5, sequence: 1, checks: [check('a', 0)], report: true };
  const mutations = [set('a', '1'), fold('n', 'sum', 2n)];
  const [first] = await driver.entry(write(mutations, one));
  assertMatch(t, first, { kind: 'written', findings: [{ found: false }, { found: false }] });
  await driver.entry(write([fold('n', 'sum', 5n)]));
  t.strictSame(await driver.entry(write(mutations, { ...one, retry: true })), [first]);
  t.strictSame(await (await driver.restarted()).entry(write(mutations, { ...one, retry: true })), [first]);
});

t.test('an entry expires by the shard’s clock and is then invisible to all operations', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  driver.stampMs = 10_000;
  const revision = revisionOf((await driver.entry(write([setFor('a', 5_000)])))[0]);
  assertMatch(t, await entryOf(driver, 'a'), { revision, expiresAtMs: 15_000 });
  driver.stampMs = 14_999;
  assertMatch(t, (await driver.entry(write([], { checks: [check('a', revision)] })))[0], { kind: 'written' });
  driver.stampMs = 15_000;
  assertMatch(t, (await driver.entry(write([], { checks: [check('a', revision)] })))[0], { kind: 'conflict' });
  t.equal(await entryOf(driver, 'a'), null);
  assertMatch(t, (await driver.entry(write([swap('a', 'v', 'w')])))[0], { kind: 'conflict', current: null });
  assertMatch(t, (await driver.entry(write([touch('a', 9_000)], { report: true })))[0], {
    findings: [{ found: false }],
  });
  assertMatch(t, (await driver.entry(write([del('a')], { report: true })))[0], { findings: [{ found: false }] });
  assertMatch(t, (await driver.entry(write([set('a', 'new')], { checks: [check('a', 0)] })))[0], { kind: 'written' });
  assertMatch(t, await entryOf(driver, 'a'), { expiresAtMs: 0 });
});

t.test('an expiry may be a point in time, which does not depend on when the write is applied', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const [expireInMs, expiresAtMs] = [0, 3_000];
  driver.stampMs = 1_000;
  await driver.entry(write([{ ...(set('a', 'v') as object), expiresAtMs } as Mutation, set('b', 'v')]));
  driver.stampMs = 2_000;
  await driver.entry(write([{ kind: 'touch', key: Buffer.from('b'), expireInMs, expiresAtMs }]));
  assertMatch(t, [await entryOf(driver, 'a'), await entryOf(driver, 'b')], [{ expiresAtMs }, { expiresAtMs }]);
  driver.stampMs = 3_000;
  await driver.entry(write([set('c', 'v')]));
  t.strictSame([await entryOf(driver, 'a'), await entryOf(driver, 'b')], [null, null]);
});

t.test('a touch changes the expiry and keeps the revision', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  driver.stampMs = 1_000;
  const revision = revisionOf((await driver.entry(write([setFor('a', 500)])))[0]);
  driver.stampMs = 1_400;
  assertMatch(t, (await driver.entry(write([touch('a', 500)], { report: true })))[0], { findings: [{ found: true }] });
  assertMatch(t, await entryOf(driver, 'a'), { revision, expiresAtMs: 1_900 });
  await driver.entry(write([touch('a', 0)]));
  assertMatch(t, await entryOf(driver, 'a'), { revision, expiresAtMs: 0 });
});

t.test('counters support sum, min and max, and reject overflows and other values', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const count = async (by: Folding, operand: bigint): Promise<bigint | WriteOutcome | undefined> => {
    const [outcome] = await driver.entry(write([fold('n', by, operand)], { report: true }));
    const counter = outcome?.kind === 'written' ? outcome.findings[0]?.counter : undefined;
    return counter === undefined ? outcome : Buffer.from(counter).readBigInt64BE();
  };
  t.equal(await count('sum', -3n), -3n);
  t.equal(await count('sum', 10n), 7n);
  t.equal(await count('min', 9n), 7n);
  t.equal(await count('min', -1n), -1n);
  t.equal(await count('max', 2n ** 63n - 1n), 2n ** 63n - 1n);
  assertMatch(t, await count('sum', 1n), { kind: 'counterFailed', reason: 'COUNTER_OVERFLOW' });
  assertMatch(t, (await driver.entry(write([set('x', '1'), fold('n', 'sum', 1n)])))[0], { kind: 'counterFailed' });
  t.equal(await driver.get('x'), null, 'all or nothing');
  await driver.entry(write([set('n', '12345678')]));
  assertMatch(t, await count('sum', 1n), { kind: 'counterFailed', reason: 'NOT_A_COUNTER' });
});
