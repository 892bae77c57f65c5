import { must } from '../../src/base/assert.js';
import type { Runtime } from '../../src/base/runtime.js';
import { sessionExpired, type TypedError, undetermined } from '../../src/model/wire_errors.js';
import type { EntryTiming, ProposalOutcome } from '../../src/consensus/host/host.js';
import { noKey } from '../../src/model/encoded_key.js';
import { type Command, createCommand } from '../../src/net/wire/entry_codec.js';
import {
  encodeErrorResult,
  encodeRunResult,
  encodeWriteResult,
  encodeWritten,
  ResultKind,
  type WireResult,
} from '../../src/net/wire/kv_codec.js';
import { lateCommitToResult, statusToResult } from '../../src/net/wire/transaction_status.js';
import { indexedDocumentError } from '../collections/guard_table.js';
import { immediateResultsMax } from '../limits.js';
import type { LoadMeter } from '../load_meter.js';
import { mirrorError } from '../mirror/shard_mirror.js';
import type { Replicas } from '../replicas/replicas.js';
import type { ShardWrite } from '../shard/shard_write.js';
import { writeWeight } from '../shard/write_effects.js';
import type { WriteOutcome } from '../shard/write_outcome.js';
import { findLockOwner } from '../transactions/keyed_step.js';
import type { Reservations } from '../transactions/reservations.js';
import type { WaitingSettlements } from '../transactions/waiting_settlements.js';
import type { KvCall, KvCallContext, LockNeeds } from './kv_call.js';
import type { ReadBatcher } from './read_batcher.js';
import { leadingRevisions, type FinalOutcome, finalOutcomes, isPlainRun } from './write_run.js';
import { droppedError, epochError } from './wrong_replica.js';

/** The default fields of a WriteResult. */
const emptyWriteResult = { applied: false, current: null, revision: 0, failedChecks: [], findings: [] } as const;

const foldErrors = {
  NOT_A_COUNTER: 'the value is not a counter; counters are created by increment(), sum(), min() or max()',
  COUNTER_OVERFLOW: 'the sum overflows a signed 64-bit integer; the counter is unchanged',
} as const;

interface WriteContext extends KvCallContext {
  readonly load: LoadMeter;
  readonly reservations: Reservations;
  readonly settlements: WaitingSettlements;
}

export interface KvWritesOptions {
  readonly runtime: Runtime;
  readonly replicas: Replicas;
  readonly context: WriteContext;
  readonly batcher: ReadBatcher;
  readonly fatal: (error: unknown) => void;
}

/** Proposes writes that the pipeline has validated and admitted, and responds with their outcomes. */
export class KvWrites {
  readonly #runtime: Runtime;
  readonly #replicas: Replicas;
  readonly #context: WriteContext;
  readonly #batcher: ReadBatcher;
  readonly #fatal: KvWritesOptions['fatal'];

  constructor(options: KvWritesOptions) {
    this.#runtime = options.runtime;
    this.#replicas = options.replicas;
    this.#context = options.context;
    this.#batcher = options.batcher;
    this.#fatal = options.fatal;
  }

  start(call: KvCall, write: ShardWrite, following: readonly Command[]): void {
    this.#context.counters.writes += 1 + following.length;
    call.key = write.keys[0] ?? write.checkKeys[0];
    this.#context.meter.countWrite(call, write, 1 + following.length);
    const { reservations, settlements } = this.#context;
    const waitMs = following.length === 0 ? settlements.findWaitMs(call.machine, write) : 0;
    if (waitMs > 0) {
      call.proposed = true;
      settlements.hold(call.op.shardId, waitMs, () => this.#write(call, write, following));
      return;
    }
    // They go first, so that this write does not meet their locks.
    settlements.release(call.op.shardId);
    if (reservations.isIdle) this.#write(call, write, following);
    else reservations.admit(call, write, () => this.#write(call, write, this.#trimRun(call, following)));
  }

  /** Ends a run before its first write that has to wait. The client sends the rest again. */
  #trimRun(call: KvCall, following: readonly Command[]): readonly Command[] {
    const end = following.findIndex(({ content }) => this.#context.reservations.blocks(call, content as ShardWrite));
    return end === -1 ? following : following.slice(0, end);
  }

  /** `following` holds the remaining commands of a write run. */
  #write(call: KvCall, write: ShardWrite, following: readonly Command[]): void {
    call.proposed = true;
    call.enter('commit');
    const beganMs = this.#runtime.nowMs();
    const { admission, reservations } = this.#context;
    admission.writes.enter();
    // Pending writes are limited by their encoded size. Many small mutations take far more memory when
    // decoded.
    const content = write.mutations.length <= 1 ? write : undefined;
    const command = createCommand('write', call.op.body, content, writeWeight(write));
    if (following.length === 0) {
      call.group.propose(command, (outcome, timing) => {
        const owner = findLockOwner(write.step);
        if (owner !== undefined) call.caller.locks?.add(call.op.shardId, owner.sessionId);
        if (!this.#proposalEnded(call, beganMs, outcome, timing)) return;
        if (outcome.result.kind === 'written') reservations.recordApplied(call.op.shardId, write, beganMs);
        this.#finishWrite(call, write, following, outcome.result);
      });
    } else {
      call.group.proposeAtomically([command, ...following], (outcome, timing) => {
        if (!this.#proposalEnded(call, beganMs, outcome, timing)) return;
        for (const [at, { kind }] of outcome.result.entries()) {
          const applied = at === 0 ? write : (following[at - 1]?.content as ShardWrite);
          if (kind === 'written') reservations.recordApplied(call.op.shardId, applied, beganMs);
        }
        this.#finishRun(call, write, following, outcome.result);
      });
    }
  }

  /** Records the latency of an applied proposal and returns true. Otherwise it fails the call. */
  #proposalEnded<Result>(
    call: KvCall,
    beganMs: number,
    outcome: ProposalOutcome<Result>,
    timing: EntryTiming | undefined,
  ): outcome is Extract<ProposalOutcome<Result>, { status: 'applied' }> {
    const { writes } = this.#context.admission;
    writes.leave();
    if (timing !== undefined) call.replicated(timing);
    if (outcome.status === 'applied') {
      const nowMs = this.#runtime.nowMs();
      writes.observe(beganMs, nowMs);
      this.#context.load.writes.add(nowMs - beganMs);
      return true;
    }
    if (outcome.status === 'dropped') call.fail(droppedError(call, outcome.reason, outcome.leaderId));
    else call.fail(undetermined(call.op.shardId, call.machine.findHost(outcome.leaderId)));
    return false;
  }

  #finishRun(call: KvCall, write: ShardWrite, following: readonly Command[], results: readonly WriteOutcome[]): void {
    const isPlain = isPlainRun(write, following) && results.every(({ kind }) => kind !== 'guarded');
    const outcomes = isPlain ? [] : finalOutcomes(results);
    if (outcomes.length > 0) {
      for (const { kind } of outcomes)
        if (kind === 'conflict') this.#context.meter.countConflict(call.machine, call.key);
      const finish = (): void => call.complete(ResultKind.run, encodeRunResult(outcomes.map(toRunEntry)));
      // The response may be large, so it waits until its client has capacity for it.
      const respond = (): void => this.#batcher.respondFromMemory({ call, engineKeys: [], finish });
      if (outcomes.every((one) => one.kind === 'conflict'))
        this.#context.reservations.recordConflict(call, write, outcomes[0]?.failedChecks ?? [], respond);
      else if (outcomes.length * write.mutations.length <= immediateResultsMax) finish();
      else respond();
      return;
    }
    const first = must(results[0], 'the outcome of the first write');
    if (first.kind !== 'written') {
      this.#finishWrite(call, write, following, first);
      return;
    }
    const result = {
      applied: true,
      current: null,
      revision: first.revision,
      failedChecks: [],
      findings: [],
      followingRevisions: leadingRevisions(results.slice(1)),
    };
    call.complete(ResultKind.write, encodeWriteResult(result));
  }

  #finishWrite(call: KvCall, write: ShardWrite, following: readonly Command[], result: WriteOutcome): void {
    const { machine } = call;
    if (result.kind === 'keyNotInShard') call.fail(epochError(this.#replicas, machine));
    else if (result.kind === 'damaged') this.#failAsDamaged(call);
    else if (result.kind === 'conflict') {
      this.#context.meter.countConflict(machine, write.checkKeys[result.failedChecks[0] ?? -1] ?? call.key);
      // The response may contain a large value.
      const finish = (): void => call.complete(ResultKind.write, encodeConflict(result));
      const respond = (): void => this.#batcher.respondFromMemory({ call, engineKeys: [], finish });
      this.#context.reservations.recordConflict(call, write, result.failedChecks, respond);
    } else if (result.kind !== 'locked') {
      // A small write can have a large response: the results of an earlier attempt, or a transaction's keys.
      const items =
        result.kind === 'written'
          ? result.findings
          : result.kind === 'status' && result.status.kind === 'committed'
            ? result.status.keys
            : [];
      if (items.length <= immediateResultsMax) this.#respondToWrite(call, result);
      else this.#batcher.respondFromMemory({ call, engineKeys: [], finish: () => this.#respondToWrite(call, result) });
    } else if (write.step === null) {
      call.proposed = false;
      const retry = (): void => this.#write(call, write, following);
      call.waitForLock(result, retry, findNeeds(write, following));
    } else {
      // A transaction may hold locks itself, so it fails instead of waiting. This prevents deadlocks.
      this.#context.lockConflict(machine, result);
      call.failAsLocked(result.key);
    }
  }

  /** The log does not record the rejection, so it is final only once no restart can replay the entry. */
  #failAsDamaged(call: KvCall): void {
    const replicas = this.#replicas;
    const { shardId, replicaId } = call.machine;
    replicas.reportCorruption(shardId, replicaId);
    const error = replicas.findDamageError(shardId) ?? undetermined(shardId, 0);
    replicas.engine.sync().then(() => call.fail(error), this.#fatal);
  }

  #respondToWrite(call: KvCall, result: Parameters<typeof encodeWriteResponse>[0]): void {
    const response = encodeWriteResponse(result, call.machine);
    if (response === null) this.#fatal(new Error(`a client write had the unexpected outcome ${result.kind}`));
    else if (Buffer.isBuffer(response)) call.complete(ResultKind.write, response);
    else call.fail(response);
  }
}

/** The writes that follow in a run wait for the first one, so their keys count too. */
function findNeeds(write: ShardWrite, following: readonly Command[]): LockNeeds {
  const writes = [write, ...following.map(({ content }) => content as ShardWrite)];
  const ranges = writes
    .flatMap(({ mutations }) => mutations)
    .flatMap((one) => (one.kind === 'deleteRange' ? [{ startKey: one.key, endKey: one.end, prefix: noKey }] : []));
  return { engineKeys: writes.flatMap(({ keys, checkKeys }) => [...keys, ...checkKeys]), ranges, write };
}

function counterError({ reason, key }: Extract<WriteOutcome, { kind: 'counterFailed' }>): TypedError {
  return { message: foldErrors[reason], detail: { $case: 'failedPrecondition', value: { reason, storeIds: [], key } } };
}

/** Encodes the outcome of one write of a run. */
function toRunEntry(outcome: FinalOutcome): WireResult {
  if (outcome.kind === 'counterFailed' || outcome.kind === 'guarded') {
    const error =
      outcome.kind === 'guarded' ? indexedDocumentError(outcome.prefix, outcome.key) : counterError(outcome);
    return { id: 0, kind: ResultKind.error, body: encodeErrorResult(error) };
  }
  const body = outcome.kind === 'written' ? encodeApplied(outcome) : encodeConflict(outcome);
  return { id: 0, kind: ResultKind.write, body };
}

function encodeApplied({ revision, findings }: Extract<WriteOutcome, { kind: 'written' }>): Buffer {
  if (findings.length === 0) return encodeWritten(revision);
  return encodeWriteResult({ applied: true, current: null, revision, failedChecks: [], findings });
}

function encodeConflict({
  current,
  failedChecks,
  wasUnseen,
  isReason,
}: Extract<WriteOutcome, { kind: 'conflict' }>): Buffer {
  return encodeWriteResult({ applied: false, current, revision: 0, failedChecks, findings: [], wasUnseen, isReason });
}

/** Returns the encoded WriteResult or error, or null for an outcome that a client write cannot have. */
function encodeWriteResponse(
  result: Exclude<WriteOutcome, { kind: 'keyNotInShard' | 'conflict' | 'locked' | 'damaged' }>,
  { shardId, state }: KvCall['machine'],
): Buffer | TypedError | null {
  switch (result.kind) {
    case 'written':
      return encodeApplied(result);
    case 'late':
      return encodeWriteResult(lateCommitToResult(result.clock));
    case 'status':
      return encodeWriteResult(statusToResult(result.status));
    case 'released':
      return encodeWriteResult({ ...emptyWriteResult, ...result, applied: true });
    case 'counterFailed':
      return counterError(result);
    case 'guarded':
      return indexedDocumentError(result.prefix, result.key);
    case 'mirrored':
      return mirrorError(result.reason, state.mirror);
    case 'sessionExpired':
      return sessionExpired(result.sessionId);
    case 'removed':
      // An earlier entry removed this replica. The others apply the write.
      return undetermined(shardId, 0);
    case 'split':
    case 'refused':
    case 'changed':
    case 'checksum':
    case 'expired':
    case 'repairTime':
      return null;
  }
}
