import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { SkerryClient } from '../../src/client/index.js';
import type { StoreMachine } from '../../src/testing/machines/store_machine.js';
import { VirtualClock, VirtualRuntime } from '../../src/testing/simulated/virtual_runtime.js';
import { parsePolicy } from '../../src/tools/cli/placement_policy.js';
import { SimCluster } from '../sim/cluster.js';
import { parseLabels } from './support/labels.js';
import { furtherTest, variants } from '../support/rounds.js';

const shards = 24;
const twoSites = 'leader: [{ zone: a }, { zone: b }], never_lead: { zone: tie }';

/** Starts real stores in these zones. Placement is then stopped, so that only the stores choose leaders. */
async function start(t: Test, zones: string, policy = twoSites, seed = 1) {
  const names = zones.split(' ');
  const clock = new VirtualClock();
  const hooks = { log: () => undefined, unexpected: (error: Error) => void t.error(error, 'no process exits') };
  const cluster = new SimCluster(
    clock,
    { stores: names.length, placements: 1, clockDrift: 0.01, syncMs: 1 },
    seed,
    hooks,
  );
  for (const [at, machine] of cluster.stores.entries()) machine.labels = parseLabels(`zone=${names[at] ?? ''}`);
  for (const machine of cluster.machines) machine.boot();
  await clock.until(() => cluster.machines.every(({ state }) => state === 'running'), 'the cluster starts');
  await clock.advance(1_000);
  await cluster.createKeyspace('ks', { shards, policy: parsePolicy(`{ voters: ${names.length}, ${policy} }`) });
  const runtime = new VirtualRuntime(clock, 2);
  const connection = {
    placement: cluster.environment.placementSeeds(),
    runtime,
    dial: cluster.net.rpc.dial('client', runtime),
  };
  const client = await clock.resolve(SkerryClient.connect({ ...connection, keyspace: 'ks' }));
  const keys = Array.from({ length: 8 * shards }, (_, i) => `k${i}`);
  const write = (value: string) => clock.resolve(Promise.all(keys.map((key) => client.set(key, value))));
  await write('first');
  await clock.advance(3_000);
  for (const member of cluster.placements) member.kill();
  const inZone = (zone: string): StoreMachine[] => cluster.stores.filter((_, at) => names[at] === zone);
  const leaders = (zone: string): number =>
    inZone(zone).reduce((sum, { store }) => sum + (store?.multi.leaderCount ?? 0), 0);
  return {
    clock,
    cluster,
    inZone,
    leaders,
    write,
    read: async () => new Set((await clock.resolve(Promise.all(keys.map((key) => client.get(key))))).map(String)),
    /** Waits until a zone leads all shards. Returns the time, and the elections that others won. */
    async untilLedBy(zone: string): Promise<{ tookMs: number; others: number }> {
      const won = new Set<string>();
      let tookMs = 0;
      for (; leaders(zone) < shards && tookMs < 20_000; tookMs += 2) {
        await clock.advance(2);
        for (const [at, { store }] of cluster.stores.entries()) {
          if (names[at] === zone || names[at] === 'a') continue;
          for (const group of store?.multi.groups() ?? [])
            if (group.isLeader()) won.add(`${group.groupId}/${group.term()}`);
        }
      }
      t.equal(leaders(zone), shards, `zone ${zone} leads all shards`);
      return { tookMs, others: won.size };
    },
    isolate(machine: StoreMachine, from = cluster.stores): void {
      for (const { name } of from) {
        cluster.net.cut(machine.name, name);
        cluster.net.cut(name, machine.name);
      }
    },
  };
}

for (const zones of variants(['a b tie', 'a a b b tie', 'a c b c tie'])) {
  for (const fault of ['kill', 'partition'] as const) {
    for (const isIdle of [true, false]) {
      void t.test(`the fallback wins every election: zones ${zones}, ${fault}, idle ${isIdle}`, async (t) => {
        const sites = await start(t, zones, twoSites, zones.length + Number(isIdle));
        t.equal(sites.leaders('a'), shards);
        sites.cluster.net.setConditions(10, 0, 30);
        if (!isIdle) await sites.write('second');
        // Both followers get the last entries.
        await sites.clock.advance(100);
        for (const machine of sites.inZone('a')) {
          if (fault === 'kill') machine.kill();
          else sites.isolate(machine);
        }
        const { tookMs, others } = await sites.untilLedBy('b');
        t.equal(others, 0, 'no other store has led');
        t.ok(tookMs < 3_000, `${tookMs} ms of simulated time`);
      });
    }
  }
}

void t.test('without leader rules, the third store wins some of these elections', async (t) => {
  const sites = await start(t, 'a b tie', 'leader: { zone: a }');
  for (const machine of sites.inZone('a')) machine.kill();
  await sites.clock.advance(3_000);
  t.ok(sites.leaders('tie') > 0);
  t.equal(sites.leaders('b') + sites.leaders('tie'), shards);
});

for (const zones of variants(['a b tie', 'a a b b tie'])) {
  void t.test(`a tie-breaker that alone has the newest log wins, and hands over: zones ${zones}`, async (t) => {
    const sites = await start(t, zones);
    const cutMs = 400;
    for (const machine of sites.inZone('b')) sites.isolate(machine, sites.inZone('a'));
    await sites.write('second');
    await sites.clock.advance(cutMs);
    for (const machine of sites.inZone('a')) machine.kill();
    const { tookMs, others } = await sites.untilLedBy('b');
    t.ok(others > 0, `the tie-breaker won ${others} elections`);
    t.ok(tookMs < 4_000, `${tookMs} ms of simulated time`);
    t.strictSame(await sites.read(), new Set(['second']));
  });
}

furtherTest(t, 'a preferred voter that cannot win delays the election, but does not prevent it', async (t) => {
  const sites = await start(t, 'a b tie tie tie');
  const [a, b] = [must(sites.inZone('a')[0], 'a store'), must(sites.inZone('b')[0], 'a store')];
  // The fallback reaches one other voter, which is too few.
  sites.isolate(b, sites.inZone('tie').slice(1));
  a.kill();
  await sites.clock.advance(10_000);
  t.equal(sites.leaders('b') + sites.leaders('tie'), shards);
});

void t.test('the ranks outlast a restart of all stores', async (t) => {
  const sites = await start(t, 'a b tie');
  for (const machine of sites.cluster.stores) machine.kill();
  for (const machine of sites.inZone('tie')) machine.boot();
  await sites.clock.advance(2_500);
  for (const machine of sites.inZone('b')) machine.boot();
  t.equal((await sites.untilLedBy('b')).others, 0);
});

void t.test('a store that shuts down hands over to the fallback', async (t) => {
  const sites = await start(t, 'tie a b');
  const leaving = must(sites.inZone('a')[0]?.store, 'a store').leave();
  t.equal((await sites.untilLedBy('b')).others, 0);
  await sites.clock.resolve(leaving);
});
