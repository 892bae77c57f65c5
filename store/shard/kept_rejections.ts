import type { KeptRejection } from '../../src/gen/skerry/v1/kv.js';
import { fenceRevision } from '../../src/net/wire/kv_codec.js';
import type { ShardWrite } from './shard_write.js';
import type { WriteOutcome } from './write_outcome.js';

/**
 * The reasons of rejections, as a session keeps them. A retry cannot find the reason by evaluating its
 * conditions again, because later writes of its client may have changed the keys.
 *
 * No reason is kept for a compare-and-swap, whose response can have any size, or for a step of a transaction.
 * Neither can be in a write run, so no later write of its client overtakes it.
 */

const noChecks: Buffer = Buffer.alloc(0);
const noReason = { failedChecks: noChecks, mutation: 0, isOverflow: false, isFence: false };

export function isFence({ command }: ShardWrite): boolean {
  return command.checks?.[0]?.revision === fenceRevision;
}

/** Returns what to keep of the first outcome of a write, or null if nothing is kept. */
export function toKeptRejection(write: ShardWrite, outcome: WriteOutcome): KeptRejection | null {
  const { sequence } = write.command;
  if (write.step !== null) return null;
  if (isFence(write)) return { ...noReason, sequence, isFence: true };
  if (outcome.kind === 'counterFailed') {
    const mutation = write.mutations.findIndex(({ key }) => key === outcome.key);
    return { ...noReason, sequence, mutation, isOverflow: outcome.reason === 'COUNTER_OVERFLOW' };
  }
  if (outcome.kind !== 'conflict' || outcome.failedChecks.length === 0) return null;
  const failedChecks = new Uint8Array(((outcome.failedChecks.at(-1) ?? 0) >> 3) + 1);
  for (const at of outcome.failedChecks) failedChecks[at >> 3] = (failedChecks[at >> 3] ?? 0) | (1 << (at & 7));
  return { ...noReason, sequence, failedChecks };
}

/** Returns the outcome of another attempt of a rejected write, or null if it must be evaluated again. */
export function repeatRejection(write: ShardWrite, kept: KeptRejection): WriteOutcome | null {
  if (write.step !== null) return null;
  if (kept.isFence)
    return isFence(write) ? { kind: 'conflict', failedChecks: [0], current: null, wasUnseen: true } : null;
  if (isFence(write) && write.command.wantsReason !== true) return null;
  if (kept.failedChecks.length === 0) {
    const reason = kept.isOverflow ? 'COUNTER_OVERFLOW' : 'NOT_A_COUNTER';
    return { kind: 'counterFailed', key: write.mutations[kept.mutation]?.key, reason };
  }
  const failedChecks: number[] = [];
  for (const [at, byte] of kept.failedChecks.entries())
    for (let bit = 0; bit < 8; bit++) if (((byte >> bit) & 1) === 1) failedChecks.push(at * 8 + bit);
  const conflict = { kind: 'conflict', failedChecks, current: null } as const;
  return isFence(write) ? { ...conflict, isReason: true } : conflict;
}
