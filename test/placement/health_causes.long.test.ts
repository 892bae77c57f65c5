import t, { type Test } from 'tap';
import { placementRegistry } from '../../placement/placement_metrics.js';
import { must } from '../../src/base/assert.js';
import { diskReserveBytes } from '../../src/testing/machines/machine.js';
import type { StoreMachine } from '../../src/testing/machines/store_machine.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { startWholeCluster, type WholeCluster } from './support/whole_cluster.js';

/* Injects each fault into a simulated cluster under load, and reads its health twice a second. */

interface Fault {
  readonly inject: (whole: WholeCluster) => unknown;
  /** The finding that must come first. */
  readonly cause: RegExp;
  /** Other findings that are true of this fault, at least for a while. */
  readonly alsoTrue?: readonly RegExp[];
}

/** Effects of many faults, which name no cause. */
const effects = [
  /^\d+ shards? ha(s|ve) (no reachable leader|fewer healthy voters than required(: no store can take .*)?)$/,
  /^shard \d+: .*; the shard has no reachable leader(, and has lost its majority, because the voters? on .*)?$/,
];
const keys = ['a', 'h', 'p', 'x'];
const readsMax = 200;
/** The cause must stay first for this many reads in a row, which is longer than any delay of a finding. */
const stableReads = 16;

const start = (t: Test): Promise<WholeCluster> =>
  startWholeCluster(t, { stores: 3, placements: 3 }, { splitKeys: keys.slice(1) });

function storeWithId({ cluster }: WholeCluster, id: number): StoreMachine {
  return must(
    cluster.stores.find(({ storeId }) => storeId === id),
    'the store',
  );
}

function placementFollowers({ cluster }: WholeCluster): WholeCluster['cluster']['placements'] {
  return cluster.placements.filter(({ member }) => member?.leading === null);
}

function cutOff({ cluster }: WholeCluster, one: { name: string }, others: readonly { name: string }[]): void {
  for (const { name } of others.filter((other) => other !== one)) {
    cluster.net.cut(one.name, name);
    cluster.net.cut(name, one.name);
  }
}

/** Rejects new connections. The store can still open its own. */
function closePort(whole: WholeCluster, storeId: number, { keepsConnections = false } = {}): void {
  const { storeRaft } = whole.cluster.net;
  storeRaft.unlisten(storeWithId(whole, storeId).name, storeId);
  if (!keepsConnections) for (const lower of [1, 2].filter((id) => id < storeId)) storeRaft.disconnect(lower, storeId);
}

const stopped = /^store 2 at \S+ has not reported for \d+ s: start it again, or check its network$/;
const memberStopped = /^placement member \d at \S+ does not respond: start it again, or check the network$/;
const linkOneTwo = /^store (1 cannot reach store 2|2 cannot reach store 1) at \S+ \(no response within \d+ ms\)/;
const unreachable = (id: number): RegExp => new RegExp(`^store ${id} at \\S+ is unreachable from stores \\d, \\d \\(`);
const oneLinkTo = (id: number): RegExp => new RegExp(`^stores? \\d(, \\d)? cannot reach store ${id} at `);

const faults: Readonly<Record<string, Fault>> = {
  'a killed store': { inject: (whole) => storeWithId(whole, 2).kill(), cause: stopped },
  'a paused store': { inject: (whole) => storeWithId(whole, 2).pause(), cause: stopped },
  'an isolated store': {
    inject: (whole) => cutOff(whole, storeWithId(whole, 2), whole.cluster.machines),
    cause: stopped,
  },
  'a store that is cut off from placement': {
    inject: (whole) => cutOff(whole, storeWithId(whole, 2), whole.cluster.placements),
    cause: /^store 2 at \S+ has not reported for \d+ s: other stores are connected to it/,
    alsoTrue: [stopped],
  },
  'a store that is cut off from the other stores': {
    inject: (whole) => cutOff(whole, storeWithId(whole, 2), whole.cluster.stores),
    cause: unreachable(2),
    alsoTrue: [oneLinkTo(2), /^store 2 cannot reach store [13] /],
  },
  'a closed port of the store that the others dial': {
    inject: (whole) => closePort(whole, 3),
    cause: unreachable(3),
    alsoTrue: [oneLinkTo(3)],
  },
  'a closed port of the store that dials the others': {
    inject: (whole) => closePort(whole, 1),
    cause: unreachable(1),
    alsoTrue: [oneLinkTo(1)],
  },
  'a closed port that spares established connections': {
    inject: (whole) => closePort(whole, 3, { keepsConnections: true }),
    cause: unreachable(3),
    alsoTrue: [oneLinkTo(3)],
  },
  'a link that drops all packets in one direction': {
    inject: (whole) => whole.cluster.net.cut(storeWithId(whole, 2).name, storeWithId(whole, 1).name),
    cause: linkOneTwo,
  },
  'packet loss': {
    inject: (whole) => whole.cluster.net.setPacketLoss(storeWithId(whole, 2).name, 0.15),
    cause: /^store 2 is marked as slow: it has a lossy network/,
  },
  'a full disk': {
    inject: (whole) => {
      const { disk, expectedFaults } = storeWithId(whole, 2);
      expectedFaults.add('fullDisk');
      disk.totalBytes = disk.usedBytes() + diskReserveBytes / 2;
    },
    cause: /^store 2 has a full disk/,
  },
  'a slow disk': {
    inject: (whole) => (storeWithId(whole, 2).slowSyncMs = 300),
    cause: /^store 2 is marked as slow: it has a slow disk/,
  },
  'a stalled disk': {
    inject: (whole) => (storeWithId(whole, 2).slowSyncMs = 600_000),
    cause: /^store 2 has a disk that does not sync/,
    alsoTrue: [/^store 2 is marked as slow: it has a slow disk/],
  },
  'a lost disk': {
    inject: (whole) => storeWithId(whole, 2).retire(),
    cause: /^store 2 has not reported for \d+ s, and another store has its address/,
    // The new store can take the replicas.
    alsoTrue: [stopped, /^\d+ shards? .* than required: the repair starts in .*, unless store 2 returns$/],
  },
  'a clock that jumps': {
    inject: (whole) => storeWithId(whole, 2).setClockError(3_600_000),
    cause: /^store 2 has a clock that is 3600 s ahead of the others/,
    alsoTrue: [/^the wall clock of store 2 jumped 3600 s forward/],
  },
  'a killed placement member': { inject: (whole) => placementFollowers(whole)[0]?.kill(), cause: memberStopped },
  'an isolated placement member': {
    inject: (whole) => cutOff(whole, must(placementFollowers(whole)[0], 'a follower'), whole.cluster.machines),
    cause: memberStopped,
  },
  'placement without a majority': {
    inject: (whole) => placementFollowers(whole).map((machine) => machine.kill()),
    cause: /^no placement leader is known/,
    alsoTrue: [memberStopped],
  },
};

/**
 * Returns a function that writes to every shard, lets half a second pass, and returns the findings. The
 * warnings about slow stores follow them, as in `skerry cluster health`.
 */
async function watchHealth(whole: WholeCluster): Promise<() => Promise<string[]>> {
  const client = await whole.connect();
  await whole.admin((admin) => admin.setSettings({ store_down_ms: 600_000 }));
  const writing = new Set<string>();
  return async () => {
    for (const key of keys.filter((one) => !writing.has(one))) {
      writing.add(key);
      // The writes only provide load, and some faults make them fail.
      void Promise.allSettled([client.set(key, 'value')]).then(() => writing.delete(key));
    }
    await whole.clock.advance(500);
    const { findings, warnings } = await whole.admin((admin) => admin.clusterStatus());
    return [...findings, ...warnings.map(({ problem }) => problem).filter((text) => text.includes('marked as slow'))];
  };
}

for (const [name, { inject, cause, alsoTrue = [] }] of Object.entries(faults)) {
  t.test(`health names ${name} first, and no false cause at any time`, async (t) => {
    const whole = await start(t);
    const read = await watchHealth(whole);
    for (let reads = 0; reads < 4; reads++) await read();
    t.strictSame(await read(), []);
    inject(whole);
    const seen = new Set<string>();
    let findings: string[] = [];
    let stable = 0;
    for (let reads = 0; reads < readsMax && stable < stableReads; reads++) {
      findings = await read();
      for (const finding of findings) seen.add(finding);
      stable = cause.test(findings[0] ?? '') ? stable + 1 : 0;
    }
    t.equal(stable, stableReads, `the cause stays first in: ${findings.join(' | ')}`);
    const allowed = [cause, ...alsoTrue, ...effects];
    t.strictSame(
      [...seen].filter((finding) => !allowed.some((pattern) => pattern.test(finding))),
      [],
    );
  });
}

t.test('a store that returns from a long stop or pause is not blamed on the network', async (t) => {
  const whole = await start(t);
  const read = await watchHealth(whole);
  const machine = storeWithId(whole, 2);
  const seen: string[] = [];
  for (const step of ['kill', 'boot', 'pause', 'resume'] as const) {
    machine[step]();
    for (let reads = 0; reads < 20; reads++) seen.push(...(await read()));
  }
  t.strictSame(
    seen.filter((finding) => ![stopped, ...effects].some((pattern) => pattern.test(finding))),
    [],
  );
  t.strictSame(await read(), []);
});

t.test('a new store with a wrong address gets no replica, and its clock is not blamed', async (t) => {
  const whole = await start(t);
  const { cluster, clock, admin } = whole;
  const hidden = cluster.newStore('store-4:1');
  hidden.advertiseAddress = 'elsewhere:1';
  hidden.boot();
  await clock.advance(15_000);
  const { findings, stores } = await admin((one) => one.clusterStatus());
  assertMatch(t, findings, [
    /^store 4 at elsewhere:1 is unreachable from stores 1, 2, 3 \(the connection was refused\)/,
    /^store 4 rejects writes with an expiry until it is connected to a majority/,
  ]);
  assertMatch(t, stores.at(-1), { storeId: 4, unreachable: true, replicaCount: 0 });
  const operators = await admin((one) => one.listOperators({ history: true }));
  t.notOk(operators.some(({ steps }) => steps.some((step) => step.includes('store 4'))));
  await assertRejects(
    t,
    admin((one) =>
      one.addReplica({ shardId: must(cluster.shards()[0], 'a shard').shardId, storeId: 4, learner: true, wait: false }),
    ),
    { message: /cannot reach store 4/ },
  );
  const metrics = await placementRegistry(must(cluster.placementLeader(), 'a leader')).metrics();
  t.ok(metrics.includes('skerry_placement_store_failed_links{store="4"} 3'));
  assertMatch(t, (await admin((one) => one.listEvents({ storeId: 4 }))).events, [
    { text: /has joined/ },
    { text: /is unreachable/ },
  ]);

  hidden.kill();
  hidden.advertiseAddress = hidden.name;
  hidden.boot();
  await clock.advance(15_000);
  const repaired = await admin((one) => one.clusterStatus());
  t.strictSame(repaired.findings, []);
  t.ok((repaired.stores.at(-1)?.replicaCount ?? 0) > 0, 'it gets replicas once it can be reached');
  hidden.kill();
});
