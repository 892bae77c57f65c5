import type { Prng } from '../../../src/base/prng.js';

/** A change to the text of a compiled file. Every occurrence of `find` is replaced. */
export interface Patch {
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

interface InitialValue extends Omit<Patch, 'replace'> {
  /** The default adds the start to the initial value at the end of `find`. `$start` stands for the start. */
  readonly replace?: string;
}

interface Counter extends InitialValue {
  /** The other places that know the initial value. */
  readonly copies?: readonly InitialValue[];
  /** About how far a short run advances the counter. It starts up to this far below a boundary. */
  readonly reach: number;
  readonly boundaries?: readonly number[];
}

/** A counter that only adds one cannot pass 2^53 in centuries, so it stays below that in a run. */
const belowUnsafe = 2 ** 53 - 2 ** 24;
const usualBoundaries = [2 ** 31, 2 ** 32, belowUnsafe];
const thirtyTwoBits = [2 ** 31, 2 ** 32];

/** The counters that a seed may start just below a power of two. */
const counters: Readonly<Record<string, Counter>> = {
  // An operation id is this count times 2^18, so the last boundary is where the id passes 2^53.
  slotUses: {
    file: 'src/client/core/connections/outstanding.js',
    find: '#uses[slot] ?? 0',
    reach: 20,
    boundaries: [2 ** 13, 2 ** 14, ...thirtyTwoBits, 2 ** 35],
  },
  writeSequence: { file: 'src/client/core/router/session.js', find: '#nextSequence = 1', reach: 30 },
  transactionNumber: { file: 'src/client/core/client_core.js', find: '#lastTransactionNumber = 0', reach: 10 },
  waitSequence: { file: 'src/model/wait_queue.js', find: '#lastSequence = 0', reach: 5 },
  deliveryId: { file: 'src/frontends/gateway/consumer_stream.js', find: '#lastId = 0', reach: 3 },
  raftTicks: { file: 'src/raft/core.js', find: '    ticks = 0', reach: 100 },
  readRound: { file: 'src/raft/reads/read_rounds.js', find: '    round = 0', reach: 30 },
  envelopeSequence: { file: 'src/consensus/host/turn/outbox.js', find: '#sequence = 0', reach: 1_000 },
  forwardId: { file: 'src/consensus/host/turn/forwarding.js', find: '#nextId = 1', reach: 5 },
  logSequence: {
    file: 'src/consensus/log/opening/recovery.js',
    find: 'nextSequence: 1',
    // A log that is reopened before its first batch would otherwise go back, and be refused as a copy.
    copies: [{ file: 'src/consensus/log/opening/log_scan.js', find: 'first.sequence === 1 ? 1' }],
    reach: 500,
  },
  commandId: { file: 'placement/operators/controller.js', find: '#lastCommandId = 0', reach: 10 },
  raftIndex: {
    file: 'src/model/initial_position.js',
    find: 'index: 5,',
    replace: 'get index() { return 5 + $start; },',
    reach: 200,
  },
  raftTerm: {
    file: 'src/model/initial_position.js',
    find: 'term: 5 ',
    replace: 'get term() { return 5 + $start; } ',
    reach: 10,
  },
  placementIndex: {
    file: 'placement/group/placement_member.js',
    find: 'index: 5,',
    replace: 'get index() { return 5 + $start; },',
    reach: 100,
  },
  // Placement rejects ids above 2^42. Its leader reserves 1,024 before the first shard gets one.
  placementIds: {
    file: 'placement/state/state_records.js',
    find: '    nextId: 1,',
    replace: '    get nextId() { return 1 + $start; },',
    reach: 1_100,
    boundaries: [...thirtyTwoBits, 2 ** 41],
  },
  // The keys of rows have 32 bits for this id.
  keyspaceIds: {
    file: 'placement/state/state_records.js',
    find: '    nextKeyspaceId: 1,',
    replace: '    get nextKeyspaceId() { return 1 + $start; },',
    reach: 3,
    boundaries: [2 ** 31],
  },
  metadataVersion: {
    file: 'placement/state/state_records.js',
    find: '    metadataVersion: 0,',
    replace: '    get metadataVersion() { return $start; },',
    reach: 5,
  },
  uptimeMs: {
    file: 'src/testing/machines/machine.js',
    find: 'offsetMs: this.prng.int(1, 1_000_000)',
    replace: 'offsetMs: $start === 0 ? this.prng.int(1, 1_000_000) : $start + this.prng.int(1, 1_000)',
    reach: 20_000,
    boundaries: thirtyTwoBits,
  },
};

/** Makes each counter begin at its entry in `simulated.starts` (instruments.ts). */
export const counterPatches: readonly Patch[] = Object.entries(counters).flatMap(([name, counter]) =>
  [counter, ...(counter.copies ?? [])].map(({ file, find, replace }) => ({
    file,
    find,
    replace: (replace ?? `${find} + $start`).replaceAll('$start', `(simulated.starts.${name} ?? 0)`),
  })),
);

export function drawStarts(prng: Prng): Record<string, number> {
  const share = prng.chance(0.3) ? 0 : 0.6;
  const drawn = Object.entries(counters).map(([name, { reach, boundaries = usualBoundaries }]) => {
    const boundary = boundaries[prng.int(0, boundaries.length - 1)] ?? 0;
    return [name, boundary - prng.int(1, reach)] as const;
  });
  return Object.fromEntries(drawn.filter(() => prng.chance(share)));
}
