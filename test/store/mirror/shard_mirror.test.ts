import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { AdminCommand, TransactionStep } from '../../../src/gen/skerry/v1/kv.js';
import { type MirrorClaim, MirrorRecord, MirrorRole } from '../../../src/gen/skerry/v1/mirror.js';
import { firstVersions } from '../../../src/migration/shards/first_versions.js';
import type { Command } from '../../../src/net/wire/entry_codec.js';
import { encodeGenerated } from '../../../src/net/wire/generated_messages.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import { markDamaged, mergeMirrors } from '../../../store/mirror/shard_mirror.js';
import { assertMatch } from '../../support/assertions.js';
import { MachineDriver, set, write } from '../support/machine_driver.js';

const first: MirrorClaim = { epoch: 1, sessionId: 70 };
const second: MirrorClaim = { epoch: 2, sessionId: 60 };
const recordOf = (claim: MirrorClaim, sequence: number, role: MirrorRole = MirrorRole.STANDBY): MirrorRecord =>
  MirrorRecord.create({ claim, sequence, role, cursor: 100 * sequence });

function command(claim: MirrorClaim, record?: MirrorRecord): Command {
  const value = { claim, record, release: false };
  return { kind: 'admin', bytes: encodeGenerated(AdminCommand, { command: { $case: 'mirror', value } }) };
}

function step(content: NonNullable<TransactionStep['step']>): Buffer {
  return encodeGenerated(TransactionStep, { step: content });
}

async function startStandby(): Promise<MachineDriver> {
  const driver = new MachineDriver(new MemoryEngine());
  await driver.entry(command(first, recordOf(first, 1)));
  return driver;
}

const id = { sessionId: first.sessionId, number: 1 };
const primaryKey = Buffer.from('p');

t.test('a write and its cursor survive a restart together', async (t) => {
  const driver = await startStandby();
  const mirror = encodeGenerated(MirrorRecord, recordOf(first, 2));
  await driver.entry(write([set('a', '1')], { sessionId: first.sessionId, sequence: 1, mirror }));
  const restarted = await driver.restarted();
  t.strictSame([await restarted.get('a'), restarted.machine.state.mirror?.record?.cursor], ['1', 200]);
  assertMatch(t, await restarted.entry(write([set('a', '2')])), [{ kind: 'mirrored', reason: 'standby' }]);
});

t.test('a transaction moves the cursor only at its commit, which a higher claim prevents', async (t) => {
  const driver = await startStandby();
  const session = { sessionId: first.sessionId, mirror: encodeGenerated(MirrorRecord, recordOf(first, 2)) };
  const prepare = step({ $case: 'prepare', value: { id, primaryKey, clock: 0 } });
  assertMatch(t, await driver.entry(write([set('a', '1')], { ...session, sequence: 1, transaction: prepare })), [
    { kind: 'written' },
  ]);
  await driver.entry(command(second), command(first, recordOf(first, 3)));
  const commit = step({ $case: 'commit', value: { id, primaryKey, earliest: 1, latest: 1, keys: [] } });
  const outcomes = await driver.entry(write([set('p', '1')], { ...session, sequence: 2, transaction: commit }));
  assertMatch(t, outcomes, [{ kind: 'mirrored', reason: 'fenced' }]);
  assertMatch(t, driver.machine.state.mirror, { claim: second, record: { cursor: 100 } });
});

t.test('freezing keeps the outcome of earlier writes, and a rejected write is never applied later', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const [applied, rejected] = [1, 2].map((sequence) => write([set('a', `${sequence}`)], { sessionId: 5, sequence }));
  const prepare = step({ $case: 'prepare', value: { id, primaryKey, clock: 0 } });
  await driver.entry(must(applied, 'a write'), write([set('b', '1')], { transaction: prepare }));
  await driver.entry(command(first, recordOf(first, 1, MirrorRole.FROZEN)));
  const settlements = [{ id, key: Buffer.from('b'), revision: 10 }];
  const settle = write([], { transaction: step({ $case: 'settle', value: { settlements } }) });
  const commit = step({ $case: 'commit', value: { id, primaryKey, earliest: 1, latest: 1, keys: [Buffer.from('c')] } });
  assertMatch(
    t,
    await driver.entry(must(applied, 'a write'), must(rejected, 'a write'), settle, write([], { transaction: commit })),
    [
      { kind: 'written' },
      { kind: 'mirrored', reason: 'frozen' },
      { kind: 'written' },
      { kind: 'mirrored', reason: 'frozen' },
    ],
  );
  await driver.entry(command(first, recordOf(first, 2, MirrorRole.UNSPECIFIED)), must(rejected, 'a write'));
  t.strictSame([await driver.get('a'), await driver.get('b')], ['1', '1']);
});

t.test('a split copies the state, and a merge keeps the higher claim and the newer record', async (t) => {
  const [ahead, claimed] = [await startStandby(), await startStandby()];
  await ahead.entry(command(first, recordOf(first, 5)));
  await claimed.entry(command(second));
  for (const [target, source] of [
    [ahead, claimed],
    [claimed, ahead],
  ] as const) {
    const { right } = target.machine.state.split(1, target.machine.shardKeys.engineKey(Buffer.from('m')));
    t.strictSame(right.mirror, target.machine.state.mirror);
    right.merge(2, source.machine.state, 1, 100, { key: Buffer.of(1), isSourceLeft: false });
    assertMatch(t, right.mirror, { claim: second, record: { cursor: 500 } });
  }
});

t.test('unsafe recovery marks a standby, and fences its mirror', async (t) => {
  const driver = await startStandby();
  const { state } = driver.machine;
  state.setMirror(markDamaged(state.mirror));
  const mirror = encodeGenerated(MirrorRecord, recordOf(first, 2));
  const writes = [first.sessionId, 0].map((sessionId) => write([set('a', '1')], { sessionId, sequence: 1, mirror }));
  assertMatch(t, await driver.entry(...writes), [{ reason: 'fenced' }, { reason: 'fenced' }]);
  t.equal(state.mirror?.record?.isDamaged, true);
});

t.test('a merge with a damaged or recreated shard is damaged too', async (t) => {
  const [stale, ahead] = [await startStandby(), await startStandby()];
  await ahead.entry(command(second, recordOf(second, 5)));
  const healthy = ahead.machine.state.mirror;
  for (const other of [markDamaged(stale.machine.state.mirror), null]) {
    for (const merged of [mergeMirrors(healthy, other), mergeMirrors(other, healthy)]) {
      assertMatch(t, merged, { claim: { epoch: 3 }, record: { cursor: 500, isDamaged: true } });
    }
  }
  t.equal(mergeMirrors(healthy, stale.machine.state.mirror)?.record?.isDamaged, false);
});

t.test("before its cluster version, a mirror's mark is ignored as earlier releases do", async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const marked = write([set('a', '1')], { mirror: Buffer.alloc(0) });
  assertMatch(t, await driver.entry(marked), [{ kind: 'mirrored', reason: 'fenced' }]);
  driver.clusterVersion = firstVersions.mirrorClaims - 1;
  assertMatch(t, await driver.entry(marked), [{ kind: 'written' }]);
});

t.test('a shard stores the lineage and the address only once every replica knows those fields', async (t) => {
  const added = { lineage: { upTo: 1, marks: [], isPartial: false }, peer: { placement: 'a:1' } };
  for (const version of [firstVersions.mirrorClaims, firstVersions.mirrorLineages]) {
    const driver = new MachineDriver(new MemoryEngine());
    driver.clusterVersion = version;
    const recordAt = (sequence: number): MirrorRecord =>
      MirrorRecord.create({ ...recordOf(first, sequence), ...added });
    const mirror = encodeGenerated(MirrorRecord, recordAt(2));
    for (const entry of [command(first, recordAt(1)), write([], { sessionId: first.sessionId, sequence: 1, mirror })]) {
      await driver.entry(entry);
      const { lineage, peer } = must(driver.machine.state.mirror?.record, 'a record');
      t.strictSame(
        [lineage?.upTo, peer?.placement],
        version === firstVersions.mirrorClaims ? [undefined, ''] : [1, 'a:1'],
      );
    }
  }
});
