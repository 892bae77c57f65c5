import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { silentLogger } from '../../../src/base/logger.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import { AdminCommand } from '../../../src/gen/skerry/v1/kv.js';
import type { ReplicaChecksum } from '../../../src/gen/skerry/v1/placement.js';
import type { Command } from '../../../src/net/wire/entry_codec.js';
import { EntryType } from '../../../src/raft/message.js';
import { decodeInspected } from '../../../src/consensus/log/opening/inspect_log.js';
import { encodeEntryPayload, plainStamp } from '../../../src/net/wire/entry_codec.js';
import { Checksums } from '../../../store/shard/checksums.js';
import { checksumReportsMax } from '../../../store/limits.js';
import { PlacementSession } from '../../../store/placement/placement_session.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { assertMatch } from '../../support/assertions.js';
import { del, delRange, MachineDriver, set, split, testShard, write } from '../support/machine_driver.js';
import { initialClusterVersion } from '../../../src/model/cluster_version.js';
import { RecordedVersion } from '../../../store/placement/recorded_version.js';
import { noActivity } from '../support/no_activity.js';
import { Witness } from '../../../src/consensus/log/ancestry/witness.js';
import { ancestryOf } from '../../model/ancestries.js';

const checksum = (checkId: number): Command => ({
  kind: 'admin',
  bytes: Buffer.from(
    AdminCommand.encode({ command: { $case: 'checksum', value: { checkId, bytesPerSecond: 1e9 } } }).finish(),
  ),
});

/** A replica that computes the checksums that its commands ask for. */
class Replica {
  readonly clock = new VirtualClock();
  readonly reports: ReplicaChecksum[] = [];
  readonly driver = new MachineDriver(new MemoryEngine());
  readonly checksums = new Checksums({
    engine: this.driver.engine,
    runtime: new VirtualRuntime(this.clock, 1),
    logger: silentLogger,
    onCorruption: () => undefined,
    report: (report) => void this.reports.push(report),
  });

  constructor() {
    this.driver.host.onChecksum = (request) => this.checksums.take(request);
  }

  /** Applies entries in batches, cycling through the given batch sizes. */
  async apply(entries: readonly (readonly Command[])[], sizes: readonly number[]): Promise<ReplicaChecksum[]> {
    // A leader's first entry. With it, the replica has a record in the engine.
    await this.driver.entry();
    for (let at = 0, n = 0; at < entries.length; n++) {
      const size = must(sizes[n % sizes.length], 'a size');
      await this.driver.batch(entries.slice(at, at + size));
      at += size;
    }
    await this.clock.until(() => this.checksums.stats.running === 0, 'the checksums are computed');
    return this.reports.sort((a, b) => a.checkId - b.checkId);
  }
}

const session = (sessionId: number, sequence: number): { sessionId: number; sequence: number } => ({
  sessionId,
  sequence,
});

const entries: readonly (readonly Command[])[] = [
  [write([set('a', '1')]), write([set('m', '1')], session(7, 1))],
  [checksum(1)],
  [write([set('a', '2'), set('z', '1')], session(7, 2))],
  [write([del('m')], session(8, 1)), checksum(2), write([set('m', 'after it')], session(8, 2))],
  [checksum(3)],
  [
    split({
      epoch: { confVer: 1, version: 1 },
      splitKey: Buffer.from('n'),
      newShard: testShard({
        shardId: 2,
        replicas: [1, 2, 3].map((storeId) => ({ replicaId: 20 + storeId, storeId, role: 1 })),
      }),
    }),
  ],
  [write([set('b', '1')]), checksum(4)],
  [write([set('b', '2')], session(7, 3)), write([del('a')])],
];

t.test('a checksum covers the state right after its command, regardless of batching', async (t) => {
  const expected = await new Replica().apply(entries, [1]);
  t.strictSame(
    expected.map(({ failure, index, rows }) => [failure, index, rows]),
    [
      ['', 8, 4],
      // The rows are a, z, two sessions and the table's own record. The row m was deleted.
      ['', 10, 5],
      ['', 11, 6],
      // The split moved z to the other shard.
      ['', 13, 6],
    ],
  );
  t.equal(new Set(expected.map((r) => r.checksum)).size, 4, 'each state has its own');
  for (const sizes of [[8], [2], [3], [4], [5, 1], [1, 3], [2, 6], [6, 2], [7, 1]]) {
    t.strictSame(await new Replica().apply(entries, sizes), expected, `batches of ${sizes.join(' and ')} entries`);
  }
});

t.test('a checksum sees deleted ranges, and what was written after them', async (t) => {
  const deletions: readonly (readonly Command[])[] = [
    [write([set('a', '1'), set('b', '1'), set('c', '1'), set('d', '1')])],
    [write([set('b', '2'), set('e', '1')]), write([delRange('b', 'd')]), checksum(1)],
    [write([set('c', '3')]), checksum(2), write([delRange('a', '')]), checksum(3)],
    [write([set('a', '4')]), checksum(4)],
  ];
  const expected = await new Replica().apply(deletions, [1]);
  t.strictSame(
    expected.map(({ failure, rows }) => [failure, rows]),
    [
      ['', 4],
      ['', 5],
      ['', 1],
      ['', 2],
    ],
  );
  for (const sizes of [[4], [3, 1], [1, 3], [2]]) {
    t.strictSame(await new Replica().apply(deletions, sizes), expected, `batches of ${sizes.join(' and ')} entries`);
  }
});

t.test('a checksum skips expired entries, because not every replica still has their rows', async (t) => {
  const brief = { kind: 'set', key: Buffer.from('a'), value: Buffer.from('1'), expireInMs: 500 } as const;
  const sums = [];
  for (const isRemoved of [false, true]) {
    const replica = new Replica();
    const { driver } = replica;
    driver.stampMs = 1_000;
    await driver.entry(write([brief, set('b', '1')]));
    await replica.apply([[checksum(1)]], [1]);
    driver.stampMs = 2_000;
    await driver.entry(write([]));
    const batch = driver.engine.newBatch();
    if (isRemoved) batch.delete(driver.machine.shardKeys.engineKey(brief.key));
    await driver.engine.write(batch);
    sums.push(await replica.apply([[checksum(2)]], [1]));
  }
  t.strictSame(
    sums[0]?.map(({ failure, rows }) => [failure, rows]),
    [
      ['', 3],
      ['', 2],
    ],
  );
  t.strictSame(sums[0], sums[1]);
});

t.test('log inspection decodes a checksum command', async (t) => {
  const data = encodeEntryPayload([checksum(99)], plainStamp(1));
  const entry = { index: 7, term: 6, type: EntryType.EntryNormal, data };
  assertMatch(t, decodeInspected({ index: 7, entry }), {
    content: { kind: 'commands', commands: [{ kind: 'checksum', checkId: 99 }] },
  });
});

t.test('a checksum fails if the replica’s record is at an unexpected index', async (t) => {
  const replica = new Replica();
  await replica.driver.entry(write([set('a', '1')]));
  const elsewhere = new Checksums({
    engine: new MemoryEngine(),
    runtime: new VirtualRuntime(replica.clock, 1),
    logger: silentLogger,
    onCorruption: () => undefined,
    report: (report) => void replica.reports.push(report),
  });
  replica.driver.host.onChecksum = (request) => elsewhere.take(request);
  await replica.driver.entry(checksum(1));
  await replica.clock.until(() => replica.reports.length === 1, 'a response');
  assertMatch(t, replica.reports, [{ failure: /the engine is at index \d+, the replica was at/ }]);
});

t.test('unsent checksums are queued up to a limit, and the oldest are dropped', async (t) => {
  const clock = new VirtualClock();
  const sent: number[] = [];
  let opened = false;
  const session = new PlacementSession({
    ancestry: {
      present: () => ancestryOf([1, 0]),
      check: () => true,
      reportPosition: () => 0,
      anchor: () => true,
      isAnchored: () => false,
      restoreName: undefined,
      members: new Witness({ nowMs: () => 0 }, {}),
    },
    transport: { setSnapshotRate: () => undefined },
    ...noActivity,
    catalog: { update: () => Promise.resolve(), digest: undefined },
    leaderRanks: { update: () => Promise.resolve() },
    limiters: { update: () => undefined, save: () => Promise.resolve() },
    registration: { recorded: () => undefined },
    clusterVersion: new RecordedVersion(initialClusterVersion, () => undefined),
    clusterId: 1,
    storeId: 1,
    runtime: new VirtualRuntime(clock, 1),
    logger: silentLogger,
    members: { current: () => 'a', failed: () => 1, redirect: () => undefined, succeeded: () => undefined } as never,
    connector: {
      openSession: () => {
        opened = true;
        return {
          write: (frame: { checksums: { checkId: number }[] }) =>
            void sent.push(...frame.checksums.map((c) => c.checkId)),
          cancel: () => undefined,
        };
      },
    } as never,
    reports: {
      isAnyAhead: () => false,
      reset: () => undefined,
      held: () => [],
      take: () => ({ shards: [], noLongerLed: [] }),
      pending: false,
      checkProgress: () => undefined,
      checkCatchingUp: () => undefined,
    } as never,
    executor: { execute: () => Promise.resolve(null) },
    reportIntervalMs: 1_000,
    storeReport: () => ({}) as never,
    links: { checkImproved: () => false },
    addresses: { updateMembers: () => Promise.resolve(false), updateStores: () => Promise.resolve() },
    access: { update: () => Promise.resolve(false) },
    fatal: (error) => t.fail(String(error)),
  });
  const report = (checkId: number): ReplicaChecksum => ({
    ...{ checkId, shardId: 1, replicaId: 11, index: 9 },
    ...{ checksum: 0, rows: 0, bytes: 0, failure: '' },
  });
  for (let checkId = 1; checkId <= checksumReportsMax + 2; checkId++) session.checksumComputed(report(checkId));
  t.notOk(opened);
  session.start();
  await clock.settle();
  t.strictSame([sent.length, sent[0], sent.at(-1)], [checksumReportsMax, 3, checksumReportsMax + 2]);
  session.stop();
});
