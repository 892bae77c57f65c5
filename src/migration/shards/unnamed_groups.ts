import type { ShardWrite } from '../../../store/shard/shard_write.js';
import type { CommitMember } from '../../gen/skerry/v1/kv.js';
import { divideResult, type MemberResult } from '../../net/wire/commit_members.js';
import { counterBytes } from '../../net/wire/kv_codec.js';

/**
 * Derives the results of a group commit of a client of 0.6.0, which the leaders of 0.7.0 accept in version 13 too.
 * Its writes all take effect at the commit revision. It either reports nothing, or all its writes add to the same
 * counters.
 */
export function divideWithoutWriters(
  { command, mutations }: ShardWrite,
  members: readonly CommitMember[],
  whole: MemberResult,
): MemberResult[] | null {
  if (command.report === true && mutations.some(({ kind }) => kind !== 'fold')) return null;
  if (whole.findings.some(({ counter }) => counter.length !== counterBytes)) return null;
  const positions = [...whole.findings.keys()];
  const placed = members.map((member) => ({ ...member, positions }));
  const results = divideResult(placed, whole);
  return results !== null && positions.length === 0 ? members.map(() => whole) : results;
}
