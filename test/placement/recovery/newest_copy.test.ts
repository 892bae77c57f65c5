import t from 'tap';
import { finish } from '../../../placement/paced_work.js';
import { findUnconfirmed } from '../../../placement/recovery/confirmed_plan.js';
import { planRanges, type RangePlan } from '../../../placement/recovery/range_plan.js';
import { assignIds, mustWaitFor } from '../../../placement/recovery/range_records.js';
import type { SurvivingReplica } from '../../../placement/recovery/shard_groups.js';
import { GapTable } from '../../../placement/state/tables/gap_table.js';
import { toKeySpan } from '../../../placement/state/hex_spans.js';
import { assert, must } from '../../../src/base/assert.js';
import type { Prng } from '../../../src/base/prng.js';
import { Partitioning, ReplicaRole, Shard } from '../../../src/gen/skerry/v1/meta.js';
import { SurveyedReplica } from '../../../src/gen/skerry/v1/placement.js';
import { inRange } from '../../../src/model/encoded_key.js';
import { createRandom } from '../../support/random.js';
import { rounds } from '../../support/rounds.js';

// The model counts the writes that each copy has of each key. It never compares versions or logs, as the
// planner does.

const keys = [0, 1, 2, 3, 4, 5];
const liveStoreIds = [1, 2, 3, 4];
const deadStoreIds = [5, 6, 7, 8, 9];

/** A shard after one entry of its log. It has the keys from `start` to below `end`. */
interface State {
  readonly shardId: number;
  readonly start: number;
  readonly end: number;
  readonly version: number;
  readonly term: number;
  readonly index: number;
  /** The number of writes so far, by key. */
  readonly writes: readonly number[];
  /** The target of its prepared merge. */
  readonly into?: State | undefined;
  /** The shard that this entry has split off or absorbed. */
  readonly half?: State | undefined;
  readonly source?: State | undefined;
}

interface ModelCopy {
  readonly storeId: number;
  readonly state: State;
  /** The entries of its log that it has not applied. */
  readonly tail: readonly State[];
  readonly isRemnant: boolean;
}

function pick<T>(random: Prng, items: readonly T[]): T {
  return must(items[random.int(0, items.length - 1)], 'a choice');
}

function has({ start, end }: State, key: number): boolean {
  return start <= key && key < end;
}

/** Returns the shards after each of some random writes, elections, splits and steps of merges. */
function createHistory(random: Prng): State[][] {
  const first = { shardId: 1, start: 0, end: keys.length, version: 1, term: 5, index: 5, writes: keys.map(() => 0) };
  const history: State[][] = [[first]];
  for (let left = random.int(1, 40); left > 0; left--) {
    const shards = must(history.at(-1), 'a moment');
    const shard = pick(random, shards);
    const append = (state: State, change: Partial<State>): State => {
      const term = state.term + Number(state.index === 5 || random.chance(0.1));
      return { ...state, term, index: state.index + 1, half: undefined, source: undefined, ...change };
    };
    const replace = (old: State[], ...next: State[]): number =>
      history.push([...shards.filter((one) => !old.includes(one)), ...next].sort((a, b) => a.start - b.start));
    const version = shard.version + 1;
    const neighbour = shards[shards.indexOf(shard) + pick(random, [-1, 1])];
    if (shard.into !== undefined) {
      const target = shards.find((one) => one.shardId === shard.into?.shardId && one.version === shard.into.version);
      if (target === undefined) {
        replace([shard], append(shard, { version, into: undefined }));
        continue;
      }
      const bounds = { start: Math.min(shard.start, target.start), end: Math.max(shard.end, target.end) };
      const writes = keys.map((key) => (has(shard, key) ? shard : target).writes[key] ?? 0);
      const merged = { ...bounds, writes, version: Math.max(version, target.version + 1), source: shard };
      replace([shard, target], append(target, merged));
    } else if (shard.end - shard.start > 1 && random.chance(0.15)) {
      const at = random.int(shard.start + 1, shard.end - 1);
      const half = append(shard, { shardId: history.length + 1, start: at, version, term: 5, index: 5 });
      replace([shard], append(shard, { end: at, version, half }), half);
    } else if (neighbour !== undefined && neighbour.into === undefined && random.chance(0.15)) {
      replace([shard], append(shard, { version, into: neighbour }));
    } else {
      replace([shard], append(shard, { writes: shard.writes.map((count, key) => count + Number(has(shard, key))) }));
    }
  }
  return history;
}

/** Gives a store the replicas of one moment, some with later entries, and remnants of any time in their gaps. */
function createStore(random: Prng, history: readonly State[][], storeId: number): ModelCopy[] {
  const states = [...new Set(history.flat())];
  const copies = pick(random, history)
    .filter(() => random.chance(0.6))
    .map((state): ModelCopy => {
      const later = states.filter(({ shardId, index }) => shardId === state.shardId && index > state.index);
      return { storeId, state, tail: later.slice(0, pick(random, [0, 0, 1, 3, 10])), isRemnant: false };
    });
  for (let left = random.int(0, 4); left > 0; left--) {
    const state = pick(random, states);
    const isFree = (key: number): boolean => has(state, key) && !copies.some((copy) => has(copy.state, key));
    if (!keys.some(isFree)) continue;
    const start = pick(random, keys.filter(isFree));
    const end = keys.find((key) => key > start && !isFree(key)) ?? keys.length;
    copies.push({ storeId, state: { ...state, start, end }, tail: [], isRemnant: true });
  }
  return copies;
}

/** Applies some entries of a replica's log. It stops at a merge whose source its store cannot bring that far. */
function applyTail(copies: readonly ModelCopy[], replica: ModelCopy, count = Infinity): ModelCopy[] {
  const { storeId } = replica;
  let others = copies.filter((copy) => copy !== replica);
  let { state, tail } = replica;
  const isLocal = (copy: ModelCopy): boolean => copy.storeId === storeId && !copy.isRemnant;
  for (const next of replica.tail.slice(0, count)) {
    const { source, half } = next;
    if (source !== undefined) {
      const lagging = others.find((copy) => isLocal(copy) && copy.tail.includes(source));
      if (lagging !== undefined) others = applyTail(others, lagging, lagging.tail.indexOf(source) + 1);
      const frozen = others.find((copy) => isLocal(copy) && copy.state === source);
      if (frozen === undefined) break;
      others = others.filter((copy) => copy !== frozen);
    }
    if (half !== undefined) others.push({ storeId, state: half, tail: [], isRemnant: false });
    state = next;
    tail = tail.slice(1);
  }
  return [...others, { ...replica, state, tail }];
}

function toReplicaId({ storeId, state }: ModelCopy): number {
  return 10 * state.shardId + storeId;
}

function toBound(key: number): Buffer {
  return key % keys.length === 0 ? Buffer.of() : Buffer.of(key);
}

/** Most voters are dead, so every shard is lost. The replicas on store 4 are learners. */
function toSurveyed(copy: ModelCopy): SurvivingReplica {
  const { storeId, state, tail, isRemnant } = copy;
  const { shardId, into } = state;
  const toEpoch = ({ version }: State) => ({ version, confVer: 1 });
  const shard = Shard.fromPartial({
    shardId,
    keyspaceId: 1,
    startKey: toBound(state.start),
    endKey: toBound(state.end),
    epoch: toEpoch(state),
    replicas: [...liveStoreIds, ...deadStoreIds].map((id) => ({
      replicaId: 10 * shardId + id,
      storeId: id,
      role: id === 4 ? ReplicaRole.LEARNER : ReplicaRole.VOTER,
    })),
    merge: into && { into: { shardId: into.shardId, epoch: toEpoch(into) } },
  });
  const { term, index } = tail.at(-1) ?? state;
  const log = { term, lastTerm: term, lastIndex: index, appliedIndex: state.index, commitIndex: state.index };
  const fields = { replicaId: toReplicaId(copy), shard, ...log, isRemnant, hasOwnPosition: isRemnant };
  return { storeId, replica: SurveyedReplica.fromPartial(fields) };
}

function plan(copies: readonly ModelCopy[]): RangePlan {
  return finish(
    planRanges({
      gaps: new GapTable(),
      keyspaces: [{ keyspaceId: 1, phase: 'ready', partitioning: Partitioning.RANGE }],
      records: [],
      replicas: copies.map(toSurveyed),
      pending: [],
      liveStoreIds: new Set(liveStoreIds),
      isSuperseded: () => false,
      isContradicted: () => false,
      lastKnown: () => ({ term: 0, index: 0 }),
    }),
  );
}

/** Applies the first untried log of each list that `choose` returns, until none is left. */
function applyLogs(copies: readonly ModelCopy[], choose: (copies: readonly ModelCopy[]) => RangePlan['unappliedLogs']) {
  const applied = new Set<number>();
  for (;;) {
    const ids = choose(copies).flatMap((list) => list.find((id) => !applied.has(id)) ?? []);
    if (ids.length === 0) return copies;
    for (const id of new Set(ids)) {
      applied.add(id);
      const replica = copies.find((copy) => !copy.isRemnant && toReplicaId(copy) === id);
      if (replica !== undefined) copies = applyTail(copies, replica);
    }
  }
}

function countWrites(copies: readonly ModelCopy[], key: number): number {
  return Math.max(-1, ...copies.filter(({ state }) => has(state, key)).map(({ state }) => state.writes[key] ?? 0));
}

/** Recovers as an administrator would, checks the result, and returns what occurred. */
function checkRecovery(survivors: readonly ModelCopy[]): string[] {
  const everything = applyLogs(survivors, (copies) => [copies.filter(({ tail }) => tail.length > 0).map(toReplicaId)]);
  const copies = applyLogs(survivors, (current) => plan(current).unappliedLogs);
  const { recoveries } = plan(copies);
  assert(JSON.stringify(recoveries) === JSON.stringify(plan(copies.toReversed()).recoveries), 'no order matters');
  const records = assignIds(
    recoveries.map(({ record }) => record),
    1_000,
  );
  const named = recoveries.flatMap(({ kept, deletes }) => [kept, ...deletes]);
  const excess = finish(findUnconfirmed(plan(survivors).recoveries, recoveries));
  assert(excess === undefined, () => `the logs alone do not change the plan for shard ${excess?.shard.shardId}`);
  const kinds: string[] = [];
  for (const key of keys) {
    const isIn = (span: { startKey: Buffer; endKey: Buffer }): boolean =>
      inRange(Buffer.of(key), span.startKey, span.endKey);
    const holders = copies.filter(({ state }) => has(state, key));
    const [step, ...others] = records.filter(({ range }) => range?.parts.map(toKeySpan).some(isIn));
    assert(others.length === 0 && (step === undefined) === (holders.length === 0), 'a surviving key has one shard');
    if (step === undefined) continue;
    const chosen = holders.filter(({ storeId }) => storeId === step.storeId);
    assert(countWrites(chosen, key) === countWrites(everything, key), () => `the newest copy of key ${key} is kept`);
    for (const { storeId } of holders)
      assert(
        named.some((copy) => copy.storeId === storeId && isIn(copy.shard)),
        'the plan names every copy of its keys',
      );
    for (const other of records.filter((one) => one !== step && isIn(toKeySpan(must(one.range, 'a range')))))
      assert(mustWaitFor(step, other), 'no step destroys a replica that another needs');
    const isRemnant = chosen.some((copy) => copy.isRemnant);
    const rivals = holders.filter((copy) => copy.isRemnant !== isRemnant);
    if (rivals.length === 0) continue;
    const isTie = countWrites(rivals, key) === countWrites(chosen, key);
    kinds.push(isTie ? 'tie' : isRemnant ? 'newer remnant' : 'newer replica');
  }
  return kinds;
}

t.test('each key gets its newest copy, among replicas, learners, unapplied logs and remnants', async (t) => {
  const random = createRandom();
  const kinds = new Set<string>();
  for (let round = 0; round < rounds(1_000); round++) {
    const history = createHistory(random);
    const survivors = liveStoreIds.flatMap((storeId) => createStore(random, history, storeId));
    try {
      for (const kind of checkRecovery(survivors)) kinds.add(kind);
    } catch (error) {
      const print = ({ shardId, start, end, version, term, index, into }: State): string =>
        `${shardId}[${start},${end}) v${version} ${term}/${index}${into === undefined ? '' : ` into ${into.shardId}`}`;
      for (const { storeId, state, tail, isRemnant } of survivors)
        t.comment('store', storeId, isRemnant ? 'remnant' : 'replica', [state, ...tail].map(print).join(', '));
      throw error;
    }
  }
  t.strictSame([...kinds].sort(), ['newer remnant', 'newer replica', 'tie']);
});
