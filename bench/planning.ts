import { type PlacementRules, plainRules } from '../placement/planning/rules/placement_rules.js';
import { SimCluster } from './support/placement_model/sim_cluster.js';
import { workload } from './support/workload.js';

const specs = {
  shards: { kind: 'integer', about: 'shards in the cluster', default: 100_000, min: 1, max: 1_000_000 },
  stores: { kind: 'integer', about: 'stores in each of six zones', default: 16, min: 2, max: 200 },
  ticks: { kind: 'integer', about: 'ticks of 250 ms in each phase', default: 60, min: 1, max: 100_000 },
} as const;

const zones = ['eu-1', 'eu-2', 'eu-3', 'us-1', 'us-2', 'us-3'];

/**
 * `npm run bench -- planning` measures the CPU time of the planner alone, on modelled stores. Each of two
 * regions has one keyspace. A tick runs here in one piece, whereas a placement member divides it into slices.
 */
export const run = workload('planning', specs, ({ shards, stores, ticks }, report) => {
  let timesMs: number[] = [];
  const timed = (_what: string, plan: () => void): void => {
    const before = process.cpuUsage();
    plan();
    const { user, system } = process.cpuUsage(before);
    timesMs.push((user + system) / 1_000);
  };
  const cluster = new SimCluster({ timed, storeDownMs: 4_000 });
  const addStore = (zone: string): number => cluster.addStore({ region: zone.slice(0, 2), zone });
  for (const zone of zones) for (let at = 0; at < stores; at++) addStore(zone);
  const confine = (keyspaceId: number, region: string): number => {
    const rules: PlacementRules = { ...plainRules(3), votersOn: [{ key: 'region', values: [region] }] };
    return cluster.apply({ kind: 'setKeyspaceRules', keyspaceId, rules });
  };
  for (const [half, region] of ['eu', 'us'].entries()) {
    const place = (at: number): number[] =>
      [0, 1, 2].map((i) => 1 + (3 * half + ((at + i) % 3)) * stores + (Math.floor(at / 3) % stores));
    const placed = Array.from({ length: Math.ceil(shards / 2) }, (_, at) => place(at));
    confine(cluster.createPlacedKeyspace(placed, { isOrdered: true }), region);
  }
  const phase = (name: string, cause: () => unknown): void => {
    timesMs = [];
    cluster.finished.length = 0;
    cause();
    cluster.run(ticks);
    const cpuMs = timesMs.reduce((sum, ms) => sum + ms, 0);
    report.add(name, {
      'CPU ms': cpuMs,
      'longest tick, CPU ms': Math.max(...timesMs),
      operators: cluster.finished.length,
    });
  };
  phase('all shards are checked', () => undefined);
  phase('a store joins', () => addStore('eu-1'));
  phase('a store is lost', () => cluster.kill(1));
  const change = (region: string) => (): void => {
    confine(2, region);
    cluster.planner.rulesChanged({ keyspaceId: 2, start: '', end: '' });
  };
  phase('a policy cannot be met', change('US'));
  phase('a keyspace changes its region', change('eu'));
});
