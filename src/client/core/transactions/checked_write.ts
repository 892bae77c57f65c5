import { reservedKeysMax, retryHoldWaitMsMax } from '../../../base/limits.js';
import { toMapKey } from '../../../model/encoded_key.js';
import type { Footprint } from '../../../model/footprint.js';
import type { Check } from '../../../net/wire/kv_codec.js';
import { SkerryError } from '../../errors.js';
import type { BatchContext } from '../router/batch.js';
import type { WriteCaller } from '../write_caller.js';
import type { ContentionPolicy } from './contention_policy.js';
import { reportLoss } from './reservation.js';
import type { TransactionPort } from './steps.js';

/** A write that depends on revisions which its caller has read. The caller retries it, if anything does. */
export interface CheckedWrite<Result> {
  readonly caller: WriteCaller;
  /** Identifies a frontend's caller at every store that it may reach. Default: the client itself. */
  readonly writerId?: number;
  readonly checks: readonly Check[];
  /** Returns the indexes of the checks that have failed. */
  readonly listFailed: (result: Result) => readonly number[];
  /** Called after a failure if the keys are held for the retry. */
  readonly onHeld?: () => void;
}

/**
 * Calls `attempt` once and synchronously, and reports its failed checks to the shard leaders, which decide
 * about retry holds (docs/internals/waiting.md). No single leader sees the whole failure of a two-phase
 * commit, or a check that a frontend verifies in a transaction.
 */
export async function runCheckedWrite<Result>(
  { core, deadlineMs, signal, onSilentShard }: BatchContext,
  policy: ContentionPolicy | null,
  { caller, writerId = core.sessionId, checks, listFailed, onHeld }: CheckedWrite<Result>,
  attempt: (writerId: number) => Promise<Result>,
): Promise<Result> {
  const result = await attempt(writerId);
  const failed = listFailed(result);
  // Reading again does not help a write that requires the absence of a key.
  if (failed.length === 0 || failed.some((at) => checks[at]?.revision === 0)) return result;

  const holdable = new Set(checks.filter(({ key }) => caller.mayHold(key)));
  const lost = failed.flatMap((at) => checks[at] ?? []).filter((check) => holdable.has(check));
  if (lost.length === 0) return result;
  // A leader counts the loss under the first key, which must not be one that other writes check successfully.
  const footprint = toCheckedFootprint(core, [...new Set([...lost, ...holdable])]);
  const revision = checks.reduce((highest, check) => Math.max(highest, check.revision), 0);
  // A leader waits for half of this time.
  const endMs = Math.min(deadlineMs, core.runtime.nowMs() + 2 * retryHoldWaitMsMax);
  const wait = { deadlineMs: endMs, signal, onSilentShard };
  try {
    if (await reportLoss(core, footprint, { writer: writerId, revision }, wait)) onHeld?.();
  } catch (error) {
    // The outcome of the write is known, so a failed report is not the caller's error.
    if (!(error instanceof SkerryError)) throw error;
  }
  // This client's transactions must reserve the keys, or they would commit under the client's own hold.
  policy?.markContended(footprint, 0);
  return result;
}

export function toCheckedFootprint(port: TransactionPort, checks: readonly Check[]): Footprint {
  const existing = checks.filter(({ revision }) => revision !== 0).slice(0, reservedKeysMax);
  const names = new Set(existing.map(({ key }) => toMapKey(port.encodedKey(key))));
  return { reads: names, ranges: [], writes: names };
}
