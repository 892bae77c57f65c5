import type { Logger } from '../../src/base/logger.js';
import type { Runtime } from '../../src/base/runtime.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import type { RangeDeleteRecord } from '../../src/gen/skerry/v1/activity.js';
import { RoleChangeRecord } from '../../src/gen/skerry/v1/mirror.js';
import type { RangeDeleteRecords } from '../../src/gen/skerry/v1/placement.js';
import { decodeErrorResult, decodeWriteResult, type Mutation, ResultKind } from '../../src/net/wire/kv_codec.js';
import type { Requester, StoreAccess } from '../access/store_access.js';
import type { KvCall } from '../kv/kv_call.js';
import type { MeasuredShard } from './key_sampler.js';
import { unauditedDeletesMax } from './limits.js';
import { errorKind, isRoutineError } from './request_meter.js';

type AuditRecord = RangeDeleteRecord | RoleChangeRecord;

type RoleChangeDetails = Pick<RoleChangeRecord, 'change' | 'peer' | 'claimEpoch'> &
  Partial<Pick<RoleChangeRecord, 'rejection' | 'claimSessionId'>>;

interface AuditSources {
  readonly runtime: Pick<Runtime, 'wallMs'>;
  readonly logger: Logger;
  readonly access: Pick<StoreAccess, 'identify'>;
  /** Called when there are records to send. */
  readonly recorded: () => void;
}

export function deletesRange(mutations: readonly Mutation[]): boolean {
  for (const { kind } of mutations) if (kind === 'deleteRange') return true;
  return false;
}

/** These attempts had no effect, and the client retries them. */
function isRetried(outcome: string): boolean {
  return isRoutineError(outcome) || outcome === 'serverIsBusy';
}

/**
 * Collects range deletes and changes of a mirror role for the audit log, which placement writes. The store
 * that receives the request from the client records it, because only that store knows the user. A record is
 * kept until the placement leader has acknowledged it, and is sent again in each new session until then.
 */
export class AuditRecords {
  readonly #sources: AuditSources;
  /** The records that are not acknowledged, oldest first. */
  #records: AuditRecord[] = [];
  #sequence = 0;
  #sentSequence = 0;

  constructor(sources: AuditSources) {
    this.#sources = sources;
  }

  get hasUnsent(): boolean {
    return (this.#records.at(-1)?.sequence ?? 0) > this.#sentSequence;
  }

  /** Records a write that was rejected before it started. */
  rejected(caller: Requester, machine: MeasuredShard, mutations: readonly Mutation[], error: TypedError): void {
    this.#record(caller, machine, mutations, errorKind(error));
  }

  /** Records an admitted write when it completes. */
  follow(call: KvCall, mutations: readonly Mutation[]): void {
    const { caller, machine } = call;
    call.onDone((kind, body) => {
      if (kind === ResultKind.error) this.rejected(caller, machine, mutations, decodeErrorResult(body));
      else this.#record(caller, machine, mutations, decodeWriteResult(body).applied ? 'ok' : 'conflict');
    });
  }

  /** Identifies a frontend's caller now, because its token may be gone when the deletion has an outcome. */
  beginDeletion(caller: Requester, call: string, keyspaceId: number): (outcome: string) => void {
    const { runtime, access } = this.#sources;
    const record = { ...access.identify(caller), call, keyspaceId, shardId: 0, startKeyBytes: 0, endKeyBytes: 0 };
    return (outcome) => {
      this.#records.push({ ...record, outcome, timeMs: Math.floor(runtime.wallMs()), sequence: ++this.#sequence });
      this.#added();
    };
  }

  roleChanged(caller: Requester, machine: MeasuredShard, change: RoleChangeDetails): void {
    const { runtime, access } = this.#sources;
    const place = { keyspaceId: machine.shard.keyspaceId, shardId: machine.shardId };
    const timeMs = Math.floor(runtime.wallMs());
    const record = { ...access.identify(caller), ...place, ...change, timeMs, sequence: ++this.#sequence };
    this.#records.push(RoleChangeRecord.create(record));
    this.#added();
  }

  roleChangeRejected(caller: Requester, machine: MeasuredShard, change: RoleChangeDetails, error: TypedError): void {
    const rejection = errorKind(error);
    if (!isRetried(rejection)) this.roleChanged(caller, machine, { ...change, rejection });
  }

  /** Returns the records that have not been sent in the current session. */
  take(): RangeDeleteRecords {
    const unsent = this.#records.filter(({ sequence }) => sequence > this.#sentSequence);
    this.#sentSequence = this.#sequence;
    return { records: unsent.filter((one) => 'outcome' in one), roleChanges: unsent.filter((one) => 'change' in one) };
  }

  acknowledge(throughSequence: number): void {
    this.#records = this.#records.filter(({ sequence }) => sequence > throughSequence);
  }

  /** Makes take() return all unacknowledged records again, for a new session. */
  resend(): void {
    this.#sentSequence = 0;
  }

  /** Writes the unacknowledged records to the server log, because the store is stopping. */
  stop(): void {
    for (const record of this.#records.splice(0)) this.#logInstead(record);
  }

  #record(caller: Requester, machine: MeasuredShard, mutations: readonly Mutation[], outcome: string): void {
    if (isRetried(outcome)) return;
    const { runtime, access } = this.#sources;
    const { shardId, shard } = machine;
    const common = { ...access.identify(caller), timeMs: Math.floor(runtime.wallMs()), outcome };
    for (const mutation of mutations) {
      if (mutation.kind !== 'deleteRange') continue;
      const bounds = { startKeyBytes: mutation.key.length, endKeyBytes: mutation.end.length };
      this.#records.push({ ...common, ...bounds, keyspaceId: shard.keyspaceId, shardId, sequence: ++this.#sequence });
    }
    this.#added();
  }

  #added(): void {
    const excess = Math.max(0, this.#records.length - unauditedDeletesMax);
    for (const record of this.#records.splice(0, excess)) this.#logInstead(record);
    this.#sources.recorded();
  }

  #logInstead(record: AuditRecord): void {
    const kind = 'change' in record ? 'role change' : 'range delete';
    this.#sources.logger.warn(record, `placement has not confirmed the audit entry of a ${kind}; logging it here`);
  }
}
