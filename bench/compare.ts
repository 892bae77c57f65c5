import { must } from '../src/base/assert.js';
import { traceCompilers } from './support/compiler_trace.js';
import { warmupSecondsMax } from './support/limits.js';
import { compactions, countCompactions } from './support/load/compactions.js';
import { formatGoals, type Goal } from './support/load/goals.js';
import { Isolation } from './support/load/isolation.js';
import { type LoadCase, measureInRounds, rate, summarizeCases } from './support/load/rounds.js';
import { buildGoPrograms, findPython, isLeader, type Skerry, type System, Systems } from './support/load/systems.js';
import { requireEtcd } from './support/peers/etcd_target.js';
import { prepareCheckout } from './support/peers/revision_target.js';
import { formatTable, type Report, showSpread } from './support/report.js';
import { type OptionsOf, parseSelection, UsageError, workload } from './support/workload.js';

const plainOperations = ['put', 'get'] as const;
const conditionalOperations = ['checked', 'update', 'transaction'] as const;
const operationNames = [...plainOperations, ...conditionalOperations] as const;
/** The names that the load generators have for them. */
const loadNames = {
  put: 'put',
  get: 'get',
  checked: 'checked write',
  update: 'random update',
  transaction: 'transfer',
};
const peerNames = ['etcd', 'dragonboat'] as const;
const clientNames = ['bytes', 'json', 'go', 'gateway', 'python'] as const;
/** The least ratios of rates. The baseline is release 0.4.0, with its own clients. */
const goalRatios = [
  { operation: 'put', callers: 256, of: 'Skerry Go', to: 'etcd', atLeast: 1.5 },
  { operation: 'get', callers: 256, of: 'Skerry Go', to: 'etcd', atLeast: 4 },
  { operation: 'checked', callers: 64, of: 'Skerry Go', to: 'etcd', atLeast: 1.5 },
  { operation: 'update', callers: 64, of: 'Skerry Go', to: 'etcd', atLeast: 1.5 },
  { operation: 'checked', callers: 64, of: 'Skerry Python', to: 'baseline Python', atLeast: 5 },
  { operation: 'update', callers: 64, of: 'Skerry Python', to: 'baseline Python', atLeast: 5 },
  { operation: 'transaction', callers: 64, of: 'Skerry Go', to: 'baseline Go', atLeast: 2 },
] as const;

const specs = {
  operations: { kind: 'text', about: 'operations to measure', default: operationNames.join(',') },
  callers: { kind: 'integers', about: 'numbers of concurrent callers', default: '1,64,256', max: 4_096 },
  peers: { kind: 'text', about: 'systems to compare with', default: peerNames.join(',') },
  clients: { kind: 'text', about: "Skerry's clients, which may include python", default: 'bytes,json,go,gateway' },
  against: {
    kind: 'text',
    about: 'a git revision or a built checkout to add, with its own clients',
    default: '',
  },
  uncached: { kind: 'text', about: 'also measure gets without the value cache', default: 'yes', among: ['yes', 'no'] },
  leases: { kind: 'text', about: 'also measure gets under leases', default: 'yes', among: ['yes', 'no'] },
  compaction: { kind: 'text', about: 'fail unless RocksDB compacts during puts', default: 'no', among: ['yes', 'no'] },
  shards: { kind: 'integer', about: 'shards of Skerry and dragonboat', default: 64, min: 1, max: 1_024 },
  keys: { kind: 'integer', about: 'distinct keys', default: 10_000, min: 1, max: 100_000_000 },
  value: { kind: 'integer', about: 'bytes per value', default: 256, min: 81, max: 65_536 },
  rounds: { kind: 'integer', about: 'rounds', default: 5, min: 1, max: 1_000 },
  seconds: { kind: 'number', about: 'measured seconds per case and round', default: 5, min: 0.1, max: 3_600 },
  warmup: { kind: 'number', about: 'most seconds of warm-up per case', default: warmupSecondsMax, min: 0, max: 3_600 },
} as const;

/** A system with one of its clients. */
interface Contender extends System {
  readonly name: string;
  readonly isPeer: boolean;
  readonly operations: readonly string[];
  /** Selects a variant of the operation in the load generator. */
  readonly suffix?: string;
}

/**
 * `npm run bench -- compare` measures durable puts and linearizable gets of Skerry, etcd and dragonboat. Each
 * peer is driven by a Go client. Skerry is driven by its byte-level client, by `connect()` with tuple keys
 * and JSON values, by its Go client, and by calls of its gateway from Go. The systems take the load in
 * alternating rounds, while the others are stopped. It needs Go, with which it builds the peers.
 *
 * The Go and Python clients and etcd also write numbers conditionally. In a checked write, each caller has
 * its own key and knows its revision. An update changes one random key, and a transaction two.
 */
export const run = workload('compare', specs, async (options, report) => {
  const { keys, value: valueBytes } = options;
  const operations = parseSelection('operations', options.operations, operationNames);
  await using systems = new Systems();
  const contenders = await startContenders(systems, options, operations);
  using isolation = new Isolation(contenders);
  const tables: string[] = [];
  const goals: Goal[] = [];
  for (const operation of operations) {
    // The highest load comes first, because it warms up the code fastest.
    for (const callers of [...options.callers].sort((a, b) => b - a)) {
      const caseName = ({ name }: Contender): string => `${operation}, ${callers} callers, ${name}`;
      const taking = contenders.filter((contender) => contender.operations.includes(operation));
      const cases = taking.map((contender): LoadCase => {
        const load = { operation: loadNames[operation] + (contender.suffix ?? ''), callers, keys, valueBytes };
        return { ...contender, ...load, name: caseName(contender) };
      });
      await measureInRounds(cases, { ...options, isolation }, report);
      for (const load of cases) checkObservations(load, report);
      const peers = taking.filter(({ isPeer }) => isPeer);
      const ratios = [
        peers.map(({ name }) => `ratio to ${name}`),
        ...taking.map((own) =>
          peers.map((peer) => (own.isPeer ? '' : showSpread(report.ratio(caseName(own), caseName(peer), rate), 2))),
        ),
      ];
      const rows = summarizeCases(report, taking.map(caseName));
      tables.push(formatTable(rows.map((row, i) => [...row, ...(ratios[i] ?? [])])));
      for (const goal of goalRatios.filter((one) => one.operation === operation && one.callers === callers)) {
        const [own, other] = [goal.of, goal.to].map((name) => taking.find((one) => one.name.startsWith(name)));
        const needs = goal.to === 'etcd' ? '--peers etcd' : '--against 742047d5';
        const to = other === undefined ? { needs } : caseName(other);
        if (own !== undefined) goals.push({ of: caseName(own), to, atLeast: goal.atLeast });
      }
    }
  }
  if (goals.length > 0) tables.push(formatGoals(report, goals));
  report.summarize(tables.join('\n\n'));
});

/** @throws UsageError if compactions were counted during puts, and none ran */
function checkObservations({ name, operation }: LoadCase, report: Report): void {
  if (report.values(name, isLeader).includes(0)) {
    report.note(`WARNING: ${name}: another member became the leader, which adds a hop; repeat the run.`);
  }
  const count = report.values(name, compactions).reduce((a, b) => a + b);
  if (Number.isNaN(count) || !operation.startsWith('put')) return;
  if (count === 0) throw new UsageError(`${name}: no compaction ran in the rounds; raise --value or --seconds`);
  report.add(`${name}, all rounds`, { [compactions]: count });
}

async function startContenders(
  systems: Systems,
  options: OptionsOf<typeof specs>,
  measured: readonly string[],
): Promise<Contender[]> {
  const { shards } = options;
  const measuresGets = measured.includes('get');
  const baseline = options.against === '' ? null : prepareCheckout(options.against);
  const peers = parseSelection('peers', options.peers, peerNames);
  const clients = parseSelection('clients', options.clients, clientNames);
  if (peers.includes('etcd')) requireEtcd();
  if (peers.includes('dragonboat')) buildGoPrograms('load', 'dragonboat');
  else if (peers.length > 0 || clients.includes('go') || clients.includes('gateway')) buildGoPrograms('load');
  traceCompilers();

  const fill = async ({ generators }: System, operation: string): Promise<void> => {
    if (!measuresGets && !measured.includes('put')) return;
    await must(generators[0], 'a load generator').fill(operation, { keys: options.keys, valueBytes: options.value });
  };
  const startLibraries = async (
    skerry: Skerry,
    label: string,
    operations: readonly string[],
    root?: string,
  ): Promise<Contender[]> => {
    const started: [string, System][] = [];
    if (clients.includes('go')) started.push(['Go', await skerry.startGoClient(root)]);
    if (clients.includes('python')) started.push(['Python', await skerry.startPythonClient(findPython(), root)]);
    return started.map(([language, system]) => ({
      ...system,
      name: `${label} ${language}`,
      isPeer: false,
      operations,
    }));
  };
  const startSkerry = async (
    label: string,
    operations: readonly string[],
    clients: readonly string[],
    build: { readonly storeFlags?: string[]; readonly root?: string } = {},
  ): Promise<Contender[]> => {
    const skerry = await systems.startSkerry({ shards, ...build });
    if (clients.some((client) => client !== 'json')) await fill(skerry, 'fill bytes');
    if (clients.includes('json')) await fill(skerry, 'fill');
    console.log(`${label} is loaded`);
    const common = { ...skerry, isPeer: false, operations: plainOperations.filter((one) => operations.includes(one)) };
    const gateway = clients.includes('gateway')
      ? { ...common, ...(await skerry.startGatewayClient()), name: `${label} gateway` }
      : null;
    const contenders = [
      ...(clients.includes('bytes') ? [{ ...common, name: `${label} bytes`, suffix: ' bytes' }] : []),
      ...(clients.includes('json') ? [{ ...common, name: `${label} JSON` }] : []),
      ...(await startLibraries(skerry, label, operations, build.root)),
      ...(gateway === null ? [] : [gateway]),
      ...(gateway !== null && operations.includes('put')
        ? [{ ...gateway, name: `${label} idempotent gateway`, operations: ['put'], suffix: ' once' }]
        : []),
    ];
    if (options.compaction === 'no') return contenders;
    return contenders.map((one) => ({ ...one, observe: (load) => countCompactions(skerry.metricsAddresses, load) }));
  };
  const startPeer = async (name: (typeof peerNames)[number]): Promise<Contender[]> => {
    const peer = await (name === 'etcd' ? systems.startEtcd() : systems.startDragonboat(shards));
    await fill(peer, 'fill');
    console.log(`${name} is loaded`);
    return [{ name, ...peer, isPeer: true, operations: name === 'etcd' ? operationNames : plainOperations }];
  };
  const starts = [startSkerry('Skerry', operationNames, clients)];
  const fewerClients = clients.length === 1 ? clients : clients.filter((client) => client !== 'bytes');
  if (measuresGets && options.uncached === 'yes') {
    starts.push(
      startSkerry('Skerry uncached', ['get'], fewerClients, { storeFlags: ['--engine-value-cache-bytes', '0'] }),
    );
  }
  if (measuresGets && options.leases === 'yes') {
    starts.push(startSkerry('Skerry leases', ['get'], fewerClients, { storeFlags: ['--raft-leases=true'] }));
  }
  if (baseline !== null) starts.push(startSkerry('baseline', operationNames, clients, { root: baseline }));
  starts.push(...peers.map(startPeer));
  // Let every start finish before reporting a failure, so that all processes are known and can be stopped.
  await Promise.allSettled(starts);
  return (await Promise.all(starts)).flat();
}
