import { assert } from '../base/assert.js';
import { countLeading } from '../base/first_index.js';
import { appendTo } from '../base/maps.js';
import { type Footprint, writesIntoRange } from './footprint.js';

/** An entry in a WaitQueue. */
export class Claim {
  readonly footprint: Footprint;
  /** Called when a claim that had to wait is granted. It must not change the queue synchronously. */
  readonly onGranted: () => void;
  state: 'new' | 'waiting' | 'granted' | 'released' = 'new';
  /** The position in the order of arrival. */
  sequence = 0;
  /** The claims that are examined again when this one is released. */
  successors: Claim[] | null = null;

  constructor(footprint: Footprint, onGranted: () => void) {
    this.footprint = footprint;
    this.onGranted = onGranted;
  }
}

/**
 * A first-come, first-served queue of claims on keys and ranges. Two claims conflict if one writes a key that
 * the other reads. A claim is granted when no earlier claim conflicts with it, so readers share a key, and so
 * do writers that do not read it.
 *
 * A claim joins the queue for all its keys in one step and waits only for earlier claims. Claims therefore
 * cannot starve or deadlock within one queue.
 *
 * A waiting claim is attached to the latest earlier claim that it conflicts with. The waiters for one key
 * thus form a chain, and a release examines only the next one.
 */
export class WaitQueue {
  /** The claims that read or write each key, in the order of arrival. */
  readonly #readers = new Map<string, Claim[]>();
  readonly #writers = new Map<string, Claim[]>();
  readonly #withRanges = new Set<Claim>();
  readonly #all = new Set<Claim>();
  #lastSequence = 0;

  get size(): number {
    return this.#all.size;
  }

  /** Whether a claim with this footprint would have to wait. */
  blocks(footprint: Footprint): boolean {
    return this.#all.size > 0 && this.#findBlocker(footprint, Infinity) !== null;
  }

  /** Whether a claim that is in force conflicts with this footprint. By default, only granted ones are. */
  isHeldAgainst(footprint: Footprint, isInForce = isGranted): boolean {
    for (const key of footprint.reads) if (this.#writers.get(key)?.some(isInForce) === true) return true;
    for (const key of footprint.writes) if (this.#readers.get(key)?.some(isInForce) === true) return true;
    for (const other of footprint.ranges.length > 0 ? this.#all : this.#withRanges) {
      if (isInForce(other) && conflictInRanges(footprint, other.footprint)) return true;
    }
    return false;
  }

  /** The number of claims that read this key, not counting ranges. */
  readers(key: string): number {
    return this.#readers.get(key)?.length ?? 0;
  }

  /** Adds a claim. Returns true if it is granted at once, in which case `onGranted` is not called. */
  add(claim: Claim): boolean {
    assert(claim.state === 'new', 'a claim joins a queue once');
    claim.sequence = ++this.#lastSequence;
    const isImmediate = this.#tryGrant(claim);
    const { reads, writes, ranges } = claim.footprint;
    for (const key of reads) appendTo(this.#readers, key, claim);
    for (const key of writes) appendTo(this.#writers, key, claim);
    if (ranges.length > 0) this.#withRanges.add(claim);
    this.#all.add(claim);
    return isImmediate;
  }

  /** Removes a claim, whether it is granted or still waiting. The call is idempotent. */
  release(claim: Claim): void {
    if (!this.#all.delete(claim)) return;
    claim.state = 'released';
    for (const key of claim.footprint.reads) remove(this.#readers, key, claim);
    for (const key of claim.footprint.writes) remove(this.#writers, key, claim);
    this.#withRanges.delete(claim);
    const { successors } = claim;
    claim.successors = null;
    for (const next of successors ?? []) if (next.state === 'waiting' && this.#tryGrant(next)) next.onGranted();
  }

  #tryGrant(claim: Claim): boolean {
    const blocker = this.#findBlocker(claim.footprint, claim.sequence);
    claim.state = blocker === null ? 'granted' : 'waiting';
    if (blocker !== null) (blocker.successors ??= []).push(claim);
    return blocker === null;
  }

  /** Returns the latest conflicting claim that arrived before `sequence`, or null. */
  #findBlocker(footprint: Footprint, sequence: number): Claim | null {
    let latest: Claim | null = null;
    for (const key of footprint.reads) latest = laterClaim(latest, lastBefore(this.#writers.get(key), sequence));
    for (const key of footprint.writes) latest = laterClaim(latest, lastBefore(this.#readers.get(key), sequence));
    if (latest !== null) return latest;
    for (const other of footprint.ranges.length > 0 ? this.#all : this.#withRanges) {
      if (other.sequence >= sequence) break;
      if (conflictInRanges(footprint, other.footprint)) latest = other;
    }
    return latest;
  }
}

function isGranted({ state }: Claim): boolean {
  return state === 'granted';
}

function conflictInRanges(one: Footprint, other: Footprint): boolean {
  return writesIntoRange(one, other) || writesIntoRange(other, one);
}

function laterClaim(one: Claim | null, other: Claim | null): Claim | null {
  return one === null || (other !== null && other.sequence > one.sequence) ? other : one;
}

function lastBefore(claims: readonly Claim[] | undefined, sequence: number): Claim | null {
  return claims === undefined ? null : (claims[countBefore(claims, sequence) - 1] ?? null);
}

function countBefore(claims: readonly Claim[], sequence: number): number {
  return countLeading(claims, (claim) => claim.sequence < sequence);
}

function remove(index: Map<string, Claim[]>, key: string, claim: Claim): void {
  const claims = index.get(key) ?? [];
  if (claims.length > 1) claims.splice(countBefore(claims, claim.sequence), 1);
  else index.delete(key);
}
