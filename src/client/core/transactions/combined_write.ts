import { must } from '../../../base/assert.js';
import { commandOpsMax } from '../../../base/limits.js';
import type { CommitMember } from '../../../gen/skerry/v1/kv.js';
import { toMapKey } from '../../../model/encoded_key.js';
import { type Check, foldCounter, type Mutation } from '../../../net/wire/kv_codec.js';
import { writesSameKeys } from '../../../net/wire/write_run_rules.js';
import { preparedBytesMax, preparedKeysMax } from '../../limits.js';
import { commandWeight, type WriteContent } from './commit_plan.js';

/** Whether a write may be part of a group commit. */
export function mayBeCombined({ mutations, report, isLarge, rangeLocks, mirror, reservation }: WriteContent): boolean {
  if (isLarge === true || rangeLocks !== undefined || mirror !== undefined || reservation !== 0) return false;
  if (!mutations.some(({ kind }) => kind === 'fold')) return false;
  // A write that reports counters gets a revision of its own, which no other entry of the group could have.
  return mutations.every((one) => (report ? one.kind === 'fold' && one.by === 'sum' : one.kind !== 'swap'));
}

/** Whether the primary shard must know the members of a group that begins with this write. */
export function needsMemberList({ ticket, report }: WriteContent): boolean {
  return ticket !== undefined || report;
}

/**
 * One write with the effect of several consecutive ones. They may share counters, whose operands it combines,
 * and keys that they only check. No write therefore depends on the effect of an earlier one.
 */
export class CombinedWrite {
  readonly #writes: WriteContent[] = [];
  readonly #mutations = new Map<string, Mutation>();
  readonly #checks = new Map<string, Check>();
  #bytes = 0;

  /** Appends a write, or returns false and changes nothing. */
  tryAdd(write: WriteContent): boolean {
    if (!mayBeCombined(write) || !this.#matchesFirst(write)) return false;
    const bytes = this.#bytes + commandWeight(write.mutations, write.checks);
    const items = this.#mutations.size + this.#checks.size + write.mutations.length + write.checks.length;
    if (bytes > preparedBytesMax || items > preparedKeysMax) return false;
    const mutations = new Map<string, Mutation>();
    for (const mutation of write.mutations) {
      const name = toMapKey(mutation.key);
      const earlier = this.#mutations.get(name);
      const combined = earlier === undefined ? mutation : combineFolds(earlier, mutation);
      if (combined === null || mutations.has(name) || this.#checks.has(name)) return false;
      mutations.set(name, combined);
    }
    const checks = new Map<string, Check>();
    for (const check of write.checks) {
      const name = toMapKey(check.key);
      const earlier = checks.get(name) ?? this.#checks.get(name) ?? check;
      if (this.#mutations.has(name) || earlier.revision !== check.revision) return false;
      checks.set(name, check);
    }
    for (const [name, mutation] of mutations) this.#mutations.set(name, mutation);
    for (const [name, check] of checks) this.#checks.set(name, check);
    this.#writes.push(write);
    this.#bytes = bytes;
    return true;
  }

  #matchesFirst({ ticket, report, mutations }: WriteContent): boolean {
    const [first] = this.#writes;
    if (first === undefined) return true;
    if (report !== first.report) return false;
    // The commit point must be in the shard of every ticket.
    if (ticket !== undefined && first.ticket?.key.equals(ticket.key) !== true) return false;
    const results = (this.#writes.length + 1) * mutations.length;
    return !report || (results <= commandOpsMax && writesSameKeys(mutations, first.mutations));
  }

  listSharedCounters(): Buffer[] {
    const own = new Set(this.#writes.flatMap(({ mutations }) => mutations));
    return [...this.#mutations.values()].flatMap((mutation) => (own.has(mutation) ? [] : [mutation.key]));
  }

  toContent(): WriteContent {
    const writes = this.#writes;
    const first = must(writes[0], 'a write');
    const shared = first.mutations.find((mutation) => this.#mutations.get(toMapKey(mutation.key)) !== mutation);
    return {
      mutations: [...this.#mutations.values()],
      checks: [...this.#checks.values()],
      report: first.report,
      after: Math.max(...writes.map(({ after }) => after)),
      reservation: 0,
      writer: writes.find(({ writer = 0 }) => writer !== 0)?.writer ?? 0,
      commitKey: (first.ticket ?? shared)?.key,
      members: needsMemberList(first) ? writes.map(toMember) : undefined,
    };
  }
}

/** Returns null unless one operation on a counter has the effect of these two. */
function combineFolds(earlier: Mutation, later: Mutation): Mutation | null {
  if (earlier.kind !== 'fold' || later.kind !== 'fold' || earlier.by !== later.by) return null;
  if ((earlier.expireInMs ?? 0) !== (later.expireInMs ?? 0)) return null;
  if ((earlier.keepExpiry ?? false) !== (later.keepExpiry ?? false)) return null;
  const operand = foldCounter(later, earlier.operand);
  return operand === null ? null : { ...earlier, operand };
}

function toMember({ ticket, report, mutations }: WriteContent): CommitMember {
  const { sessionId = 0, sequence = 0, ackedBelow = 0 } = ticket ?? {};
  const operands = Buffer.concat(mutations.flatMap((one) => (report && one.kind === 'fold' ? [one.operand] : [])));
  return { sessionId, sequence, ackedBelow, isRecent: ticket?.isRecent() ?? false, operands };
}
