import t, { type Test } from 'tap';
import { SimCluster } from '../../../bench/support/placement_model/sim_cluster.js';
import { explainShard } from '../../../placement/planning/explain.js';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { parsePolicy } from '../../../src/tools/cli/placement_policy.js';
import { furtherTest, rounds } from '../../support/rounds.js';

const shards = 24;
const twoSites = 'leader: [{ zone: a }, { zone: b }], never_lead: { zone: tie }';

/** A cluster whose stores are at these places, each a zone or `region/zone`. */
class Sites extends SimCluster {
  readonly #places: string[] = [];

  constructor(places: string) {
    super();
    for (const place of places.split(' ')) this.add(place);
  }

  add(place: string): void {
    const [zone = '', region] = place.split('/').reverse();
    this.#places.push(place);
    this.addStore({ zone, ...(region !== undefined && { region }), host: `h${this.#places.length}` });
  }

  idsAt(place: string): number[] {
    return [...this.stores.keys()].filter((storeId) => this.#placeOf(storeId) === place);
  }

  /** The places of each shard's replicas, without duplicates. */
  layouts(): string[] {
    const all = [...this.state.shards.all()].map(({ replicas }) => replicas.map((r) => this.#placeOf(r.storeId)));
    return [...new Set(all.map((places) => places.sort().join(' ')))].sort();
  }

  leaderPlaces(): string[] {
    return [...new Set([...this.shards.values()].map(({ leaderStoreId }) => this.#placeOf(leaderStoreId)))].sort();
  }

  settle(t: Test): void {
    t.not(this.runUntilQuiet(5_000, 60), -1, 'the cluster converges');
  }

  why(by: string): string {
    const [shard] = this.state.shards.all();
    const decisions = explainShard(this.planner.explainContext(), must(shard, 'a shard'));
    return decisions.find((decision) => decision.by === by)?.proposal ?? 'absent';
  }

  #placeOf(storeId: number): string {
    return must(this.#places[storeId - 1], 'a store');
  }
}

/** Runs `check` on a keyspace that was created with the policy, and on one that got it later. */
function testBothWays(name: string, places: string, policy: string, check: (t: Test, sites: Sites) => void): void {
  for (const isLater of [false, true]) {
    void t.test(`${name}, policy set ${isLater ? 'later' : 'at creation'}`, (t) => {
      const sites = new Sites(places);
      const rules = parsePolicy(`{ ${policy} }`);
      const keyspaceId = sites.createKeyspace(shards, isLater ? 3 : rules);
      if (isLater) sites.apply({ kind: 'setKeyspaceRules', keyspaceId, rules });
      sites.settle(t);
      const repairs = sites.finished.filter(({ plan }) => plan.source === 'checker').map(({ plan }) => plan.reason);
      if (!isLater) t.strictSame(repairs, [], 'the initial placement needs no repair');
      t.equal(sites.planner.blocked.size, 0);
      check(t, sites);
      t.end();
    });
  }
}

testBothWays(
  'leaders follow the preferences down and up again, also while repairs are blocked',
  'a b c d tie',
  'voters: 5, leader: [{ zone: a }, { zone: b }], never_lead: { zone: tie }',
  (t, sites) => {
    t.strictSame(sites.leaderPlaces(), ['a']);
    sites.kill(1);
    sites.settle(t);
    t.strictSame(sites.leaderPlaces(), ['b']);
    t.equal(
      sites.why('leader-order'),
      'store 1 (preference 1: zone=a, cannot lead now), store 2 (preference 2: zone=b, leads), ' +
        'store 3 (no preference), store 4 (no preference), store 5 (never: zone=tie)',
    );
    sites.kill(2);
    sites.settle(t);
    t.strictSame(sites.leaderPlaces(), ['c', 'd']);
    sites.revive(1);
    sites.revive(2);
    sites.settle(t);
    t.strictSame(sites.leaderPlaces(), ['a']);
  },
);

testBothWays('a fallback gets a voter', 'a b c d e', 'voters: 3, leader: [{ zone: a }, { zone: d }]', (t, sites) => {
  t.strictSame(sites.layouts(), ['a b d', 'a c d', 'a d e']);
});

testBothWays(
  'a fallback does not put a majority into one region',
  'eu/a eu/b us/c ap/d',
  'voters: 3, spread: { over: [region, zone] }, leader: [{ zone: a }, { zone: b }]',
  (t, sites) => t.strictSame(sites.layouts(), ['ap/d eu/a us/c']),
);

testBothWays('two voters may lead', 'a b t1 t2', 'voters: 3, never_lead: { zone: [t1, t2] }', (t, sites) => {
  t.strictSame(sites.layouts(), ['a b t1', 'a b t2']);
  t.strictSame([...sites.leadersPerStore().values()], [12, 12, 0, 0]);
});

testBothWays('two sites recover from the loss of one', 'a a a b b b tie', `voters: 5, ${twoSites}`, (t, sites) => {
  t.strictSame(sites.layouts(), ['a a b b tie']);
  for (const storeId of sites.idsAt('a')) sites.kill(storeId);
  sites.settle(t);
  t.strictSame(sites.leaderPlaces(), ['b']);
  for (const storeId of sites.idsAt('a')) sites.revive(storeId);
  sites.settle(t);
  t.strictSame([sites.layouts(), sites.leaderPlaces()], [['a a b b tie'], ['a']]);
  const leaders = sites.idsAt('a').map((storeId) => sites.view.leaders.countOn(storeId));
  t.ok(Math.max(...leaders) - Math.min(...leaders) <= 2, `the site's leaders are even: ${leaders.join(' ')}`);
});

testBothWays('maintenance skips the tie-breaker', 'a b tie', `voters: 3, ${twoSites}`, (t, sites) => {
  sites.apply({ kind: 'setStoreState', storeId: 1, state: 'maintenance' });
  const before = sites.transfers;
  sites.settle(t);
  t.strictSame([sites.leaderPlaces(), sites.transfers - before], [['b'], shards]);
  t.equal(sites.planner.blocked.size, 0, 'a leader on a fallback is not a health issue');
  sites.apply({ kind: 'setStoreState', storeId: 2, state: 'maintenance' });
  sites.settle(t);
  t.strictSame(sites.leaderPlaces(), ['tie'], 'it leads once no other store can');
});

testBothWays(
  'voters spread over regions, and then over zones whose names repeat',
  'eu/1 eu/1 eu/1 eu/2 us/1 us/1 us/1 us/2 ap/1 ap/1',
  'voters: 5, spread: { over: [region, zone, host] }',
  (t, sites) => {
    t.strictSame(sites.layouts(), ['ap/1 eu/1 eu/2 us/1 us/2']);
    t.match(sites.why('spread'), /^voters apart by region, then zone: (store \d+ in (eu|us|ap)\/[12](, |$)){5}/);
    t.equal(sites.why('leader-order'), 'absent');
  },
);

testBothWays('a new zone is used', 'eu/a eu/a us/b us/b', 'voters: 3, spread: { over: [region, zone] }', (t, sites) => {
  sites.add('eu/c');
  sites.settle(t);
  t.strictSame(sites.layouts(), ['eu/a eu/c us/b']);
});

furtherTest(t, 'random layouts and policies converge, with leaders on the best voter', (t) => {
  const prng = new Prng(1);
  for (let round = 0; round < rounds(15); round++) {
    const places = Array.from({ length: prng.int(5, 9) }, () => `r${prng.int(1, 3)}/z${prng.int(1, 4)}`);
    const sites = new Sites(['r1/z1', 'r2/z2', 'r3/z3', ...places].join(' '));
    const keyspaceId = sites.createKeyspace(8, prng.int(1, 5));
    const policy = 'spread: { over: [region, zone] }, leader: [{ zone: z1 }, { zone: z2 }], never_lead: { zone: z3 }';
    sites.apply({
      kind: 'setKeyspaceRules',
      keyspaceId,
      rules: parsePolicy(`{ voters: ${prng.int(1, 7)}, ${policy} }`),
    });
    sites.settle(t);
    t.strictSame(
      sites.leaderPlaces().filter((place) => !place.endsWith('z1')),
      [],
      places.join(' '),
    );
  }
  t.end();
});
