import { format1PartEntries, format1SequencesMax, format1SessionsMax } from './limits.js';
import { emptyFormat1Session, type Format1Session, type Format1SessionPart, type Format1Write } from './codec.js';

/** The row whose `ackedBelow` is the highest evicted session id. */
const evictionWatermarkId = 0;

/**
 * The deduplication of retried writes in directory format 1. The log contains every attempt of a write, so
 * replay must skip exactly those that the servers of that release skipped. Keys are encoded keys.
 */
export class Format1Sessions {
  readonly #sessions: Map<number, Format1Session>;
  #droppedUpTo: number;

  constructor(rows: Iterable<readonly [sessionId: number, session: Format1Session]>, droppedUpTo = 0) {
    this.#sessions = new Map(rows);
    this.#droppedUpTo = this.#sessions.get(evictionWatermarkId)?.ackedBelow ?? droppedUpTo;
    this.#sessions.delete(evictionWatermarkId);
  }

  /** `refused` means that the compare-and-swap of an earlier attempt failed, so this one must not succeed. */
  check({ sessionId, sequence, retry }: Format1Write, keys: readonly Buffer[]): 'apply' | 'skip' | 'refused' {
    if (sessionId === 0) return 'apply';
    const session = this.#sessions.get(sessionId);
    if (session === undefined) return retry && sessionId <= this.#droppedUpTo ? 'skip' : 'apply';
    if (sequence < session.ackedBelow || session.applied.includes(sequence)) return 'skip';
    if (session.refused.includes(sequence)) return 'refused';
    if (retry && session.droppedBefore) return 'skip';
    const { part } = session;
    return part !== null && sequence < part.ackedBelow && areInPart(keys, part) ? 'skip' : 'apply';
  }

  record(write: Format1Write, index: number, outcome: 'applied' | 'refused', keys: readonly Buffer[]): void {
    const { sessionId, sequence } = write;
    if (sessionId === 0) return;
    const droppedBefore = sessionId <= this.#droppedUpTo;
    const session = this.#sessions.get(sessionId) ?? { ...emptyFormat1Session(), droppedBefore };
    this.#sessions.set(sessionId, session);
    session.lastIndex = index;
    acknowledge(session, write.ackedBelow, index, keys);
    const list = session[outcome];
    if (sequence >= session.ackedBelow && !list.includes(sequence))
      list.splice(list.findLastIndex((other) => other < sequence) + 1, 0, sequence);
    const lastForgotten = list.at(-format1SequencesMax - 1);
    if (lastForgotten !== undefined) raiseWatermark(session, lastForgotten + 1);
    if (this.#sessions.size > format1SessionsMax) this.#evict();
  }

  /** Returns the table of the new shard of a split, whose log begins at `firstIndex`. */
  copyFor(firstIndex: number): Format1Sessions {
    const rows = [...this.#sessions].map(([sessionId, { applied, refused, part, ...rest }]) => {
      const copy = { ...rest, applied: [...applied], refused: [...refused], lastIndex: firstIndex };
      return [sessionId, { ...copy, part: part && { ...part, mergedAt: firstIndex } }] as const;
    });
    return new Format1Sessions(rows, this.#droppedUpTo);
  }

  /** Returns the table after this shard has absorbed `source`, which begins or ends at `boundary`. */
  mergedWith(source: Format1Sessions, boundary: Buffer, isSourceAbove: boolean, index: number): Format1Sessions {
    const rows = new Map<number, Format1Session>();
    let droppedUpTo = Math.max(this.#droppedUpTo, source.#droppedUpTo);
    for (const sessionId of new Set([...this.#sessions.keys(), ...source.#sessions.keys()])) {
      if (this.#hasDropped(sessionId) || source.#hasDropped(sessionId)) {
        droppedUpTo = Math.max(droppedUpTo, sessionId);
        continue;
      }
      const [ours, theirs] = [withoutPart(this.#sessions.get(sessionId)), withoutPart(source.#sessions.get(sessionId))];
      const higher = Math.max(ours.ackedBelow, theirs.ackedBelow);
      const fromBoundary = (theirs.ackedBelow === higher) === isSourceAbove;
      rows.set(sessionId, {
        ackedBelow: Math.min(ours.ackedBelow, theirs.ackedBelow),
        applied: union(ours.applied, theirs.applied),
        refused: union(ours.refused, theirs.refused),
        lastIndex: source.#sessions.has(sessionId) ? index : ours.lastIndex,
        part: { boundary, fromBoundary, ackedBelow: higher, mergedAt: index },
        droppedBefore: ours.droppedBefore || theirs.droppedBefore,
      });
    }
    return new Format1Sessions(rows, droppedUpTo);
  }

  #hasDropped(sessionId: number): boolean {
    return !this.#sessions.has(sessionId) && sessionId <= this.#droppedUpTo;
  }

  /** Evicts the least recently used session. The lowest id breaks ties. */
  #evict(): void {
    const [oldest] = [...this.#sessions].reduce((a, b) =>
      (a[1].lastIndex - b[1].lastIndex || a[0] - b[0]) < 0 ? a : b,
    );
    this.#sessions.delete(oldest);
    this.#droppedUpTo = Math.max(this.#droppedUpTo, oldest);
  }
}

/** Shortly after a merge, a write's watermark may apply to only one of the two former shards. */
function acknowledge(session: Format1Session, ackedBelow: number, index: number, keys: readonly Buffer[]): void {
  const { part } = session;
  if (part === null || index > part.mergedAt + format1PartEntries) {
    raiseWatermark(session, ackedBelow);
    if (part !== null && part.ackedBelow <= session.ackedBelow) session.part = null;
  } else if (areInPart(keys, part)) part.ackedBelow = Math.max(part.ackedBelow, ackedBelow);
  else raiseWatermark(session, Math.min(ackedBelow, part.ackedBelow));
}

function raiseWatermark(session: Format1Session, ackedBelow: number): void {
  if (ackedBelow <= session.ackedBelow) return;
  session.ackedBelow = ackedBelow;
  session.applied = session.applied.filter((sequence) => sequence >= ackedBelow);
  session.refused = session.refused.filter((sequence) => sequence >= ackedBelow);
}

function areInPart(keys: readonly Buffer[], { boundary, fromBoundary }: Format1SessionPart): boolean {
  return keys.length > 0 && keys.every((key) => key.compare(boundary) >= 0 === fromBoundary);
}

/** Extends the watermark of an earlier merge to all keys. */
function withoutPart(session = emptyFormat1Session()): Format1Session {
  const ackedBelow = Math.max(session.ackedBelow, session.part?.ackedBelow ?? 0);
  const kept = (list: readonly number[]): number[] => list.filter((sequence) => sequence >= ackedBelow);
  return { ...session, ackedBelow, applied: kept(session.applied), refused: kept(session.refused), part: null };
}

function union(a: readonly number[], b: readonly number[]): number[] {
  return [...new Set([...a, ...b])].sort((x, y) => x - y);
}
