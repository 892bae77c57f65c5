import type { CommitMember } from '../../gen/skerry/v1/kv.js';
import { asBuffer } from './generated_messages.js';
import { counterBytes, type MutationResult, type WriteResult } from './kv_codec.js';

export type MemberResult = Pick<WriteResult, 'revision' | 'findings'>;

/**
 * Derives the result of each write of a group commit from that of the transaction. The client and the primary
 * shard both do so (docs/internals/protocol.md, "Group commits"). The writes have consecutive revisions that
 * end at the commit revision. Returns null if a write would overflow, or does not match the transaction.
 */
export function divideResult(members: readonly CommitMember[], whole: MemberResult): MemberResult[] | null {
  const firstWriters = new Map<number, number>();
  for (const [at, { positions }] of members.entries()) {
    for (const position of positions) if (!firstWriters.has(position)) firstWriters.set(position, at);
  }
  // The loop undoes the additions, from the last write to the first.
  const remaining = [...whole.findings];
  const results: MemberResult[] = [];
  for (const [later, { positions, operands, omitsResults = false }] of members.toReversed().entries()) {
    if (operands.length !== positions.length * counterBytes) return null;
    const findings: MutationResult[] = [];
    for (const [at, position] of positions.entries()) {
      const finding = remaining[position];
      if (finding === undefined) return null;
      const isFirst = firstWriters.get(position) === members.length - 1 - later;
      findings.push(isFirst ? finding : { ...finding, found: true });
      if (isFirst) continue;
      const counter = subtract(finding.counter, asBuffer(operands).readBigInt64BE(at * counterBytes));
      if (counter === null) return null;
      remaining[position] = { ...finding, counter };
    }
    results.push({ revision: whole.revision - later, findings: omitsResults ? [] : findings });
  }
  return results.reverse();
}

function subtract(counter: Buffer, operand: bigint): Buffer | null {
  if (counter.length !== counterBytes) return null;
  const value = counter.readBigInt64BE() - operand;
  if (BigInt.asIntN(64, value) !== value) return null;
  const earlier = Buffer.allocUnsafe(counterBytes);
  earlier.writeBigInt64BE(value);
  return earlier;
}
