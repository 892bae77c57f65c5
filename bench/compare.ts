import { must } from '../src/base/assert.js';
import { formatGoals, type Goal } from './support/load/goals.js';
import { type LoadCase, measureInRounds, rate, summarizeCases } from './support/load/rounds.js';
import { buildGoPrograms, type System, Systems } from './support/load/systems.js';
import { requireEtcd } from './support/peers/etcd_target.js';
import { formatTable, showSpread } from './support/report.js';
import { type OptionsOf, parseSelection, workload } from './support/workload.js';

const operationNames = ['put', 'get'] as const;
const peerNames = ['etcd', 'dragonboat'] as const;
const clientNames = ['bytes', 'json', 'go', 'gateway'] as const;
/** The least ratios of Skerry's Go client to etcd's, with `goalCallers` callers. */
const goClientGoals = { put: 1.5, get: 4 } as const;
const goalCallers = 256;

const specs = {
  operations: { kind: 'text', about: 'operations to measure', default: operationNames.join(',') },
  callers: { kind: 'integers', about: 'numbers of concurrent callers', default: '1,256', max: 4_096 },
  peers: { kind: 'text', about: 'systems to compare with', default: peerNames.join(',') },
  clients: { kind: 'text', about: "Skerry's clients to measure", default: clientNames.join(',') },
  uncached: { kind: 'text', about: 'also measure gets without the value cache', default: 'yes', among: ['yes', 'no'] },
  quorum: { kind: 'text', about: 'also measure gets without leases', default: 'yes', among: ['yes', 'no'] },
  shards: { kind: 'integer', about: 'shards of Skerry and dragonboat', default: 64, min: 1, max: 1_024 },
  keys: { kind: 'integer', about: 'distinct keys', default: 10_000, min: 1, max: 100_000_000 },
  value: { kind: 'integer', about: 'bytes per value', default: 256, min: 81, max: 65_536 },
  rounds: { kind: 'integer', about: 'rounds', default: 5, min: 1, max: 1_000 },
  seconds: { kind: 'number', about: 'measured seconds per case and round', default: 1, min: 0.1, max: 3_600 },
  warmup: { kind: 'number', about: 'seconds of warm-up per case', default: 6, min: 0, max: 3_600 },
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
 * and JSON values, by its Go client, and by calls of its gateway from Go. All systems run at the same time
 * and take the load in alternating rounds. It needs Go, and etcd on the PATH.
 */
export const run = workload('compare', specs, async (options, report) => {
  const { keys, value: valueBytes } = options;
  const operations = parseSelection('operations', options.operations, operationNames);
  await using systems = new Systems();
  const contenders = await startContenders(systems, options, operations.includes('get'));
  const tables: string[] = [];
  const goals: Goal[] = [];
  let { warmup } = options;
  for (const operation of operations) {
    // The highest load comes first, because it warms up the code fastest.
    for (const callers of [...options.callers].sort((a, b) => b - a)) {
      const caseName = ({ name }: Contender): string => `${operation}, ${callers} callers, ${name}`;
      const taking = contenders.filter((contender) => contender.operations.includes(operation));
      const cases = taking.map((contender): LoadCase => {
        const load = { operation: operation + (contender.suffix ?? ''), callers, keys, valueBytes };
        return { ...contender, ...load, name: caseName(contender) };
      });
      await measureInRounds(cases, { ...options, warmup }, report);
      warmup = 0;
      const peers = taking.filter(({ isPeer }) => isPeer);
      const ratios = [
        peers.map(({ name }) => `ratio to ${name}`),
        ...taking.map((own) =>
          peers.map((peer) => (own.isPeer ? '' : showSpread(report.ratio(caseName(own), caseName(peer), rate), 2))),
        ),
      ];
      const rows = summarizeCases(report, taking.map(caseName));
      tables.push(formatTable(rows.map((row, i) => [...row, ...(ratios[i] ?? [])])));
      const [goClient, etcd] = ['Skerry Go', 'etcd'].map((name) => taking.find((one) => one.name.startsWith(name)));
      if (callers === goalCallers && goClient !== undefined) {
        const to = etcd === undefined ? { needs: '--peers etcd' } : caseName(etcd);
        goals.push({ of: caseName(goClient), to, atLeast: goClientGoals[operation] });
      }
    }
    ({ warmup } = options);
  }
  if (goals.length > 0) tables.push(formatGoals(report, goals));
  report.summarize(tables.join('\n\n'));
});

async function startContenders(
  systems: Systems,
  options: OptionsOf<typeof specs>,
  measuresGets: boolean,
): Promise<Contender[]> {
  const { shards } = options;
  const peers = parseSelection('peers', options.peers, peerNames);
  const clients = parseSelection('clients', options.clients, clientNames);
  if (peers.includes('etcd')) await requireEtcd();
  if (peers.includes('dragonboat')) buildGoPrograms('load', 'dragonboat');
  else if (peers.length > 0 || clients.includes('go') || clients.includes('gateway')) buildGoPrograms('load');

  const fill = async ({ generators }: System, operation: string): Promise<void> => {
    await must(generators[0], 'a load generator').fill(operation, { keys: options.keys, valueBytes: options.value });
  };
  const startSkerry = async (
    label: string,
    operations: readonly string[],
    clients: readonly string[],
    ...storeFlags: string[]
  ): Promise<Contender[]> => {
    const skerry = await systems.startSkerry({ shards, storeFlags });
    if (clients.some((client) => client !== 'json')) await fill(skerry, 'fill bytes');
    if (clients.includes('json')) await fill(skerry, 'fill');
    console.log(`${label} is loaded`);
    const common = { ...skerry, isPeer: false, operations };
    const gateway = clients.includes('gateway')
      ? { ...common, ...(await skerry.startGatewayClient()), name: `${label} gateway` }
      : null;
    return [
      ...(clients.includes('bytes') ? [{ ...common, name: `${label} bytes`, suffix: ' bytes' }] : []),
      ...(clients.includes('json') ? [{ ...common, name: `${label} JSON` }] : []),
      ...(clients.includes('go') ? [{ ...common, ...(await skerry.startGoClient()), name: `${label} Go` }] : []),
      ...(gateway === null ? [] : [gateway]),
      ...(gateway !== null && operations.includes('put')
        ? [{ ...gateway, name: `${label} idempotent gateway`, operations: ['put'], suffix: ' once' }]
        : []),
    ];
  };
  const startPeer = async (name: (typeof peerNames)[number]): Promise<Contender[]> => {
    const peer = await (name === 'etcd' ? systems.startEtcd() : systems.startDragonboat(shards));
    await fill(peer, 'fill');
    console.log(`${name} is loaded`);
    return [{ name, ...peer, isPeer: true, operations: operationNames }];
  };
  const starts = [startSkerry('Skerry', operationNames, clients)];
  const fewerClients = clients.length === 1 ? clients : clients.filter((client) => client !== 'bytes');
  if (measuresGets && options.uncached === 'yes') {
    starts.push(startSkerry('Skerry uncached', ['get'], fewerClients, '--engine-value-cache-bytes', '0'));
  }
  if (measuresGets && options.quorum === 'yes') {
    starts.push(startSkerry('Skerry quorum', ['get'], fewerClients, '--raft-leases=false'));
  }
  starts.push(...peers.map(startPeer));
  // Let every start finish before reporting a failure, so that all processes are known and can be stopped.
  await Promise.allSettled(starts);
  return (await Promise.all(starts)).flat();
}
