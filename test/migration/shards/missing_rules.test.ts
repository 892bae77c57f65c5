import t from 'tap';
import { ApplyPass } from '../../../src/consensus/host/turn/apply_pass.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { encodeEntryPayload, plainStamp } from '../../../src/net/wire/entry_codec.js';
import { EntryType } from '../../../src/raft/message.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { TailWrites } from '../../../store/replicas/tail_writes.js';
import { presentRules } from '../../../store/shard/apply_rules.js';
import { ShardState } from '../../../store/shard/shard_state.js';
import { MachineDriver, set, write } from '../../store/support/machine_driver.js';
import { rulesOf } from '../../store/support/old_rules.js';
import { first, recent, took } from '../../store/support/session_writes.js';
import { encodeStep } from './log_author.js';

/* A store that lacks the old rules must stop at old data, because the present rules would make it diverge. */

function createDriver(): MachineDriver {
  const driver = new MachineDriver(new MemoryEngine());
  driver.host.migration = undefined;
  return driver;
}

t.test('an entry of an earlier version stops the store before it has any effect', async (t) => {
  for (let version = 1; version < supportedVersions.max; version++) {
    const driver = Object.assign(createDriver(), { clusterVersion: version });
    const { applied } = driver.machine;
    await t.rejects(driver.entry(write([set('a', '1')])), new RegExp(`an entry of cluster version ${version}: start`));
    t.strictSame([driver.machine.applied, await driver.get('a')], [applied, null]);
  }
});

t.test('present entries need no old rules, and neither does the empty entry of a new leader', async (t) => {
  const driver = createDriver();
  await driver.entry(write([set('a', '1')], first(1_024, 1)));
  t.equal(await driver.get('a'), '1');
  t.strictSame(driver.machine.apply(9, 9, [], new ApplyPass(driver.engine.newBatch(), null)), []);
});

t.test('a group commit without writers stops the store', async (t) => {
  const value = { id: { sessionId: 1_024, number: 1 }, primaryKey: Buffer.from('a'), group: { members: [{}] } };
  const commit = write([set('a', '1')], { transaction: encodeStep({ $case: 'commit', value }) });
  await t.rejects(createDriver().entry(commit), /a group commit without writers/);
});

t.test('every use of a table with evictions stops the store', async (t) => {
  const state = new ShardState([], undefined, { sessions: 1, sequences: 4 });
  for (const [at, sessionId] of [1_024, 2_048, 1_024].entries())
    state.sessions.record(first(sessionId, 2 + at), at, took, rulesOf(12));
  const boundary = { key: Buffer.of(1), isSourceLeft: false };
  const uses = {
    'a retry in an evicted session': () => state.sessions.deduplicate(recent(2_048, 1)),
    'a retry in a recreated session': () => state.sessions.deduplicate(recent(1_024, 1)),
    'a new session': () => state.sessions.record(first(2_048, 1), 11, took),
    'a merge': () => new ShardState().merge(1, state, 2, 20, boundary),
    'the aging': () => state.ageEvictions(0, 20, presentRules),
    'the sweep': () => presentRules.planAging({ applied: { index: 20 }, state }, 0),
  };
  for (const [name, use] of Object.entries(uses)) t.throws(use, /a shard has evicted sessions/, name);
});

t.test('the end of a log that becomes a remnant is applied by the rules of its stamps, or not at all', async (t) => {
  const applyTail = async (driver: MachineDriver, clusterVersion: number): Promise<string | null> => {
    const overtaking = write([set('a', '1')], { ...first(1_024, 2), follows: 1 });
    const data = encodeEntryPayload([overtaking], { ...plainStamp(1), clusterVersion });
    const { engine, host, machine } = driver;
    const parts = { engine, ttlIndex: host.ttlIndex, runtime: new VirtualRuntime(new VirtualClock(), 1) };
    const tail = await TailWrites.prepare(parts, machine, [{ index: 6, term: 6, type: EntryType.EntryNormal, data }]);
    const batch = engine.newBatch();
    tail.apply(batch);
    await engine.write(batch);
    return driver.get('a');
  };
  t.equal(await applyTail(new MachineDriver(new MemoryEngine()), 10), '1', 'version 10 ignores `follows`');
  t.equal(await applyTail(new MachineDriver(new MemoryEngine()), 11), null);
  await t.rejects(applyTail(createDriver(), 10), /an entry of cluster version 10/);
});
