import { must } from '../../../base/assert.js';
import { commandOpsMax, lockedRangesMax, scanRowsMax } from '../../../base/limits.js';
import type { CommitMember, KeyWriters } from '../../../gen/skerry/v1/kv.js';
import { toMapKey } from '../../../model/encoded_key.js';
import { rangeContains } from '../../../model/footprint.js';
import { type Check, counterBytes, foldCounter, type Mutation } from '../../../net/wire/kv_codec.js';
import { preparedBytesMax, preparedKeysMax } from '../../limits.js';
import { commandWeight, type RangeLocks, toFootprintRange, type WriteContent } from './commit_plan.js';
import type { TransactionPort } from './steps.js';

/** Whether a write may be part of a group commit. */
export function mayBeCombined({ mutations, isLarge, mirror, reservation }: WriteContent): boolean {
  if (isLarge === true || mirror !== undefined || reservation !== 0) return false;
  return mutations.some(({ kind }) => kind === 'fold') && mutations.every(({ kind }) => kind !== 'swap');
}

/** The combined change of one key. */
interface KeyChange {
  /** Its index among the combined mutations. */
  readonly position: number;
  /** The index of each write that changes the key, with the effect of the writes up to that one. */
  readonly steps: { readonly writer: number; readonly mutation: Mutation }[];
  /** It is computed on demand, because a group without ranges does not need it. */
  encodedKey?: string;
}

/**
 * One write with the effect of several consecutive ones. They may share counters, whose operands it combines,
 * and keys and ranges that they only read. No write therefore depends on the effect of an earlier one.
 */
export class CombinedWrite {
  readonly #port: Pick<TransactionPort, 'encodedKey'>;
  readonly #writes: WriteContent[] = [];
  readonly #mutations = new Map<string, KeyChange>();
  readonly #checks = new Map<string, Check>();
  readonly #rangeLocks: RangeLocks[] = [];
  #bytes = 0;
  /** The shards write a version, and may record a result, for each mutation of each write. */
  #versions = 0;

  constructor(port: Pick<TransactionPort, 'encodedKey'>) {
    this.#port = port;
  }

  /** Appends a write, or returns false and changes nothing. */
  tryAdd(write: WriteContent): boolean {
    if (!mayBeCombined(write) || !this.#matchesFirst(write) || !this.#mayAddRanges(write)) return false;
    const bytes = this.#bytes + commandWeight(write.mutations, write.checks);
    const items = this.#mutations.size + this.#checks.size + write.mutations.length + write.checks.length;
    const versions = this.#versions + write.mutations.length;
    if (bytes > preparedBytesMax || items > preparedKeysMax || versions > commandOpsMax) return false;
    const { report, ticket } = this.#writes[0] ?? write;
    const mayReport = report || ticket !== undefined;
    const mutations = new Map<string, Mutation>();
    for (const mutation of write.mutations) {
      const name = toMapKey(mutation.key);
      const earlier = this.#mutations.get(name)?.steps.at(-1)?.mutation;
      const combined = earlier === undefined ? mutation : combineFolds(earlier, mutation, mayReport);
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
    for (const [name, mutation] of mutations) {
      const change = this.#mutations.get(name) ?? { position: this.#mutations.size, steps: [] };
      change.steps.push({ writer: this.#writes.length, mutation });
      this.#mutations.set(name, change);
    }
    for (const [name, check] of checks) this.#checks.set(name, check);
    this.#writes.push(write);
    this.#rangeLocks.push(...(write.rangeLocks ?? []));
    this.#bytes = bytes;
    this.#versions = versions;
    return true;
  }

  #matchesFirst({ ticket, report }: WriteContent): boolean {
    const [first] = this.#writes;
    if (first === undefined) return true;
    // The commit point must be in the shard of every ticket.
    return ticket === undefined ? report === first.report : first.ticket?.key.equals(ticket.key) === true;
  }

  /** All ranges are validated before any write is applied, so none may contain a key that an earlier write changes. */
  #mayAddRanges({ rangeLocks }: WriteContent): boolean {
    if (rangeLocks === undefined) return true;
    // A long validation would make healthy shards look silent.
    const all = [...this.#rangeLocks, ...rangeLocks];
    if (all.reduce((sum, { spans }) => sum + spans.length, 0) > lockedRangesMax) return false;
    if (all.reduce((sum, { entries }) => sum + entries, 0) > scanRowsMax) return false;
    const ranges = rangeLocks.flatMap(({ spans }) => spans.map(toFootprintRange));
    for (const [name, change] of this.#mutations) {
      const key = (change.encodedKey ??= toMapKey(this.#port.encodedKey(Buffer.from(name, 'latin1'))));
      if (ranges.some((range) => rangeContains(range, key))) return false;
    }
    return true;
  }

  toContent(): WriteContent {
    const writes = this.#writes;
    const first = must(writes[0], 'a write');
    const changes = [...this.#mutations.values()];
    const mutations = changes.map(({ steps }) => must(steps.at(-1), 'a writer').mutation);
    const shared = first.mutations.find((_, position) => changes[position]?.steps.length !== 1);
    const report = writes.some((write) => write.report);
    return {
      mutations,
      checks: [...this.#checks.values()],
      rangeLocks: this.#rangeLocks.length === 0 ? undefined : this.#rangeLocks,
      report,
      after: Math.max(...writes.map(({ after }) => after)),
      reservation: 0,
      writer: writes.find(({ writer = 0 }) => writer !== 0)?.writer ?? 0,
      commitKey: (first.ticket ?? shared)?.key,
      members: writes.map((write) => this.#toMember(write, report)),
      writers: changes.map((change) => toWriters(change, writes.length)),
    };
  }

  #toMember({ ticket, report, mutations }: WriteContent, groupReports: boolean): CommitMember {
    const { sessionId = 0, sequence = 0, ackedBelow = 0 } = ticket ?? {};
    const reported = groupReports ? mutations : [];
    const positions = reported.map(({ key }) => must(this.#mutations.get(toMapKey(key)), 'a change').position);
    const results = { operands: joinOperands(reported), positions, omitsResults: groupReports && !report };
    return { sessionId, sequence, ackedBelow, isRecent: ticket?.isRecent() ?? false, ...results };
  }
}

/** Returns null unless one operation on a counter has the effect of these two. */
function combineFolds(earlier: Mutation, later: Mutation, mayReport: boolean): Mutation | null {
  if (earlier.kind !== 'fold' || later.kind !== 'fold' || earlier.by !== later.by) return null;
  // Only the earlier values of a sum follow from its final value.
  if (mayReport && later.by !== 'sum') return null;
  if ((earlier.expireInMs ?? 0) !== (later.expireInMs ?? 0)) return null;
  if ((earlier.keepExpiry ?? false) !== (later.keepExpiry ?? false)) return null;
  const operand = foldCounter(later, earlier.operand);
  return operand === null ? null : { ...earlier, operand };
}

function toWriters({ steps }: KeyChange, writes: number): KeyWriters {
  return {
    laterWrites: steps.map(({ writer }) => writes - 1 - writer),
    operands: joinOperands(steps.slice(0, -1).map(({ mutation }) => mutation)),
  };
}

function joinOperands(mutations: readonly Mutation[]): Buffer {
  return Buffer.concat(mutations.map((one) => (one.kind === 'fold' ? one.operand : Buffer.alloc(counterBytes))));
}
