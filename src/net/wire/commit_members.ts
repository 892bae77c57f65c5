import { must } from '../../base/assert.js';
import type { CommitMember } from '../../gen/skerry/v1/kv.js';
import { asBuffer } from './generated_messages.js';
import { counterBytes, type WriteResult } from './kv_codec.js';

export type MemberResult = Pick<WriteResult, 'revision' | 'findings'>;

/**
 * Derives the result of each write of a group commit from that of the transaction. The client and the primary
 * shard both do so (docs/internals/protocol.md, "Group commits"). Returns null if a write would overflow.
 *
 * A write that reports a counter gets a revision of its own. With that of the entry, a later check would
 * pass although the reported value is outdated.
 */
export function divideResult(members: readonly CommitMember[], whole: MemberResult): MemberResult[] | null {
  if (whole.findings.length === 0) return members.map(() => whole);
  if (whole.findings.some(({ counter }) => counter.length !== counterBytes)) return null;
  const results: MemberResult[] = [];
  let values = whole.findings.map(({ counter }) => counter.readBigInt64BE());
  for (const [later, { operands }] of members.toReversed().entries()) {
    if (values.some((value) => BigInt.asIntN(64, value) !== value)) return null;
    const findings = values.map((value, at) => {
      const counter = Buffer.allocUnsafe(counterBytes);
      counter.writeBigInt64BE(value);
      return { found: later < members.length - 1 || must(whole.findings[at], 'a result').found, counter };
    });
    results.push({ revision: whole.revision - later, findings });
    values = values.map((value, at) => value - asBuffer(operands).readBigInt64BE(at * counterBytes));
  }
  return results.reverse();
}
