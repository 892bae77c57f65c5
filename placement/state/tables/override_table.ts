import { countLeading } from '../../../src/base/first_index.js';
import { getOrInsert } from '../../../src/base/maps.js';
import { endsEarlier, type HexSpan, isBeforeEnd, subtractSpan } from '../hex_spans.js';
import { RecordTable } from './record_table.js';
import type { KeyspaceSpan, OverrideChange, OverrideRecord, OverrideSpan } from '../state_records.js';

/**
 * The replica overrides, by id and by key. The overrides of a keyspace do not overlap. Equal neighbours are
 * joined, so that their shards can merge, and an override that requests nothing is not kept.
 */
export class OverrideTable extends RecordTable<OverrideRecord> {
  /** In key order. */
  readonly #byKeyspace = new Map<number, OverrideRecord[]>();

  /** The overrides of a keyspace in key order. The list is valid until the next change. */
  of(keyspaceId: number): readonly OverrideRecord[] {
    return this.#byKeyspace.get(keyspaceId) ?? noOverrides;
  }

  /** The overrides that share a key with the span, in key order. */
  overlapping(keyspaceId: number, { start, end }: HexSpan): OverrideRecord[] {
    const all = this.of(keyspaceId);
    const first = countLeading(all, (one) => !isBeforeEnd(start, one.end));
    return all.slice(
      first,
      countLeading(all, (one) => isBeforeEnd(one.start, end)),
    );
  }

  /** Like overlapping(), but without the keys outside the span. */
  within(span: KeyspaceSpan): OverrideSpan[] {
    return this.overlapping(span.keyspaceId, span).map(({ start, end, voters, learnerStoreIds, lostVoter }) => ({
      start: start < span.start ? span.start : start,
      end: endsEarlier(span.end, end) ? span.end : end,
      voters,
      learnerStoreIds,
      ...(lostVoter && { lostVoter }),
    }));
  }

  /** Returns what the span would have after a change. Each part keeps what the change does not name. */
  preview(change: OverrideChange): OverrideSpan[] {
    const parts: OverrideSpan[] = [];
    let rest: HexSpan | undefined = { start: change.start, end: change.end };
    for (const part of this.within(change)) {
      if (rest !== undefined && rest.start < part.start) parts.push({ start: rest.start, end: part.start, ...nothing });
      parts.push(part);
      rest = endsEarlier(part.end, change.end) ? { start: part.end, end: change.end } : undefined;
    }
    if (rest !== undefined) parts.push({ ...rest, ...nothing });
    const { addLearnerOn, removeLearnerOn } = change;
    return parts.map(({ lostVoter = change.lostVoter, ...part }) => {
      const kept = part.learnerStoreIds.filter((id) => id !== removeLearnerOn && id !== addLearnerOn);
      const learnerStoreIds = addLearnerOn === undefined ? kept : [...kept, addLearnerOn].sort((a, b) => a - b);
      const voters = change.voters ?? part.voters;
      return { ...part, voters, learnerStoreIds, ...(voters !== 0 && lostVoter && { lostVoter }) };
    });
  }

  /**
   * Replaces the overrides of a span with parts that lie in it, in key order. An override keeps its id while
   * it keeps its start. Returns the ids of the changed rows.
   */
  replace(span: KeyspaceSpan, parts: readonly OverrideSpan[], newId: () => number): number[] {
    const { keyspaceId, start, end } = span;
    const all = this.#list(keyspaceId);
    // The neighbours that touch the span may be joined with its parts.
    const first = countLeading(all, (one) => endsEarlier(one.end, start) && start !== '');
    const former = all.slice(
      first,
      countLeading(all, (one) => end === '' || one.start <= end),
    );
    const outside = former.flatMap((one) => subtractSpan(one, span));
    const ids = new Map(former.map((one) => [one.start, one.overrideId]));
    const records = joinEqual([
      ...outside.filter((one) => one.start < start),
      ...parts,
      ...outside.filter((one) => one.start >= start),
    ]).map((one): OverrideRecord => ({ ...one, keyspaceId, overrideId: ids.get(one.start) ?? newId() }));
    for (const { overrideId } of former) this.byId.delete(overrideId);
    for (const record of records) this.byId.set(record.overrideId, record);
    all.splice(first, former.length);
    records.forEach((record, at) => all.splice(first + at, 0, record));
    if (all.length === 0) this.#byKeyspace.delete(keyspaceId);
    return [...former, ...records].map(({ overrideId }) => overrideId);
  }

  /** Loads a row. */
  put(record: OverrideRecord): void {
    const all = this.#list(record.keyspaceId);
    all.splice(
      countLeading(all, ({ start }) => start < record.start),
      0,
      record,
    );
    this.byId.set(record.overrideId, record);
  }

  #list(keyspaceId: number): OverrideRecord[] {
    return getOrInsert(this.#byKeyspace, keyspaceId, () => []);
  }
}

const noOverrides: readonly OverrideRecord[] = [];
const nothing = { voters: 0, learnerStoreIds: [] } as const;

function joinEqual(spans: readonly OverrideSpan[]): OverrideSpan[] {
  const joined: OverrideSpan[] = [];
  for (const span of spans) {
    const { start, end, voters, learnerStoreIds } = span;
    if (voters === 0 && learnerStoreIds.length === 0) continue;
    const last = joined.at(-1);
    const hasSameVoters = last?.voters === voters && last.lostVoter === span.lostVoter;
    if (hasSameVoters && last.end === start && last.learnerStoreIds.join() === learnerStoreIds.join())
      joined[joined.length - 1] = { ...last, end };
    else joined.push(span);
  }
  return joined;
}
