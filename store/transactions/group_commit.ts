import { must } from '../../src/base/assert.js';
import type { ApplyContext } from '../../src/consensus/host/host.js';
import type { CommitMember, CommitStep, PreparedFindings } from '../../src/gen/skerry/v1/kv.js';
import { divideResult } from '../../src/net/wire/commit_members.js';
import type { MutationResult, WriteCommand } from '../../src/net/wire/kv_codec.js';
import type { ApplyRules } from '../shard/apply_rules.js';
import type { ShardState } from '../shard/shard_state.js';
import type { ShardWrite } from '../shard/shard_write.js';
import { applyToRow, type RowWriter } from '../shard/write_effects.js';

/** The primary shard's part in a commit that combines several writes (docs/internals/protocol.md). */

const discardedRows: RowWriter = { put: () => undefined, delete: () => undefined };

interface GroupStep extends Pick<CommitStep, 'prepared'> {
  readonly members: readonly CommitMember[];
  readonly namesWriters: boolean;
}

export function findGroupStep({ step }: ShardWrite): GroupStep | null {
  if (step?.content.$case !== 'commit') return null;
  const { group, prepared, writers } = step.content.value;
  return group === undefined ? null : { members: group.members, prepared, namesWriters: writers !== undefined };
}

/**
 * Records the result of each member under its ticket, immediately before the mutations are applied. Returns
 * false, and records nothing, if any member could not have been committed by itself.
 */
export function recordMembers(
  write: ShardWrite,
  { members, prepared, namesWriters }: GroupStep,
  { sessions, clock }: ShardState,
  index: number,
  rules: ApplyRules,
  ctx: ApplyContext,
): boolean {
  const tickets = members.map((member) => ({ ...member, retry: true, partOf: [] }));
  if (hasRepeatedTicket([write.command, ...tickets])) return false;
  if (tickets.some((ticket) => sessions.deduplicate(ticket, write, ctx, rules) !== 'apply')) return false;
  const findings: MutationResult[] = [];
  if (write.command.report === true) {
    for (const [at, mutation] of write.mutations.entries()) {
      if (mutation.kind === 'deleteRange') return false;
      findings.push(applyToRow(mutation, write.keyAt(at), clock, true, ctx, discardedRows));
    }
    if (prepared !== undefined) insertPrepared(findings, prepared);
  }
  const whole = { revision: clock.revision, findings };
  const results = namesWriters ? divideResult(members, whole) : rules.divideWithoutWriters(write, members, whole);
  if (results === null) return false;
  for (const [at, ticket] of tickets.entries()) {
    sessions.record(ticket, index, must(results[at], 'a result'), rules, ctx);
  }
  return true;
}

function hasRepeatedTicket(tickets: readonly Pick<WriteCommand, 'sessionId' | 'sequence'>[]): boolean {
  const names = tickets.flatMap(({ sessionId, sequence }) => (sessionId === 0 ? [] : `${sessionId}/${sequence}`));
  return new Set(names).size < names.length;
}

export function insertPrepared(into: MutationResult[], { findings, indexes }: PreparedFindings): void {
  for (const [at, { found, counter }] of findings.entries()) {
    into.splice(indexes[at] ?? into.length, 0, { found, counter: Buffer.from(counter) });
  }
}
