import { errorMessage } from '../../base/thrown.js';
import { firstShard, type MirrorState } from '../../client/core/history/mirror_access.js';
import type { LogRequest } from '../../client/core/history/keyspace_history.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { type KeyspacePolicy, type LogBatch, SkerryError } from '../../client/index.js';
import { isWritable } from '../../model/mirror_state.js';
import { originalTimeline } from '../../model/timeline.js';
import { type MirrorPeer, type MirrorRecord, MirrorRole } from '../../gen/skerry/v1/mirror.js';
import { cutsMax, requestTimeoutMs, revisionLeadMsMax } from './limits.js';
import type { SourceLog } from './lineage.js';
import { readAhead } from './read_ahead.js';

export interface SourceOptions {
  /** The name of the source keyspace. */
  readonly sourceName: string;
  /** Connects with `pinKeyspace`, so that the client never continues in a recreated keyspace. */
  readonly connectSource: () => Promise<KeyspaceClient>;
  /** It is absent if a new standby is not to get the policy of its source. */
  readonly readSourcePolicy?: (() => Promise<KeyspacePolicy>) | undefined;
}

/** A closed revision, which covers every write that was acknowledged before the time. */
interface TimedRevision {
  readonly revision: number;
  readonly timeMs: number;
}

/** The keyspace that is mirrored. It relates the source's revisions to the source's clock. */
export class MirrorSource {
  readonly client: KeyspaceClient;
  readonly peer: MirrorPeer;
  #state: MirrorState;
  #inspectedAtMs: number;
  readonly #cuts: TimedRevision[] = [];
  /** The last period in which the source was seen writable. Only then do its revisions tell a time. */
  #writable = { fromRevision: 0, untilMs: 0 };
  #isCheckingRole = false;

  private constructor(client: KeyspaceClient, state: MirrorState) {
    this.client = client;
    this.peer = client.mirror.toPeer();
    this.#state = state;
    this.#inspectedAtMs = client.runtime.nowMs();
  }

  static async of(client: KeyspaceClient): Promise<MirrorSource> {
    return new MirrorSource(client, await client.mirror.inspect({ timeoutMs: requestTimeoutMs }));
  }

  static async open({ connectSource }: SourceOptions): Promise<MirrorSource> {
    const client = await atSource(connectSource());
    try {
      return await atSource(MirrorSource.of(client));
    } catch (error) {
      client.close();
      throw error;
    }
  }

  /** The state as of the last refresh. */
  get state(): MirrorState {
    return this.#state;
  }

  async refresh(signal?: AbortSignal): Promise<MirrorState> {
    const { mirror, runtime } = this.client;
    const startMs = runtime.nowMs();
    this.#state = await atSource(mirror.inspect({ timeoutMs: requestTimeoutMs, signal }));
    this.#inspectedAtMs = startMs;
    this.#noteRole(this.#state);
    return this.#state;
  }

  /** Refreshes the state, and returns the change log as it is now. */
  async openLog(signal: AbortSignal = new AbortController().signal): Promise<SourceLog> {
    const { availableAfter, revision, timeline } = await this.refresh(signal);
    // If the source keeps no history, the next attempt to read changes reports the error.
    const read: SourceLog['read'] = (after, upTo) => this.changes({ after, upTo, timeline }, signal);
    return { availableAfter: availableAfter ?? revision, timeline, read };
  }

  /** Whether, as of the last refresh, the source has left the timeline that a standby has followed. */
  hasLeftTimelineOf({ lineage }: MirrorRecord): boolean {
    return lineage?.timeline !== undefined && lineage.timeline !== (this.#state.timeline ?? originalTimeline);
  }

  /**
   * Whether a store reports a restore for which no timeline says whether it came before or after the cursor
   * of a standby. That happens only if a cluster is or was below version 9.
   */
  hasUndatedRestore({ lineage }: MirrorRecord): boolean {
    const { restoredAtMs, timeline } = this.#state;
    if (restoredAtMs === 0) return false;
    return timeline === null || (timeline === originalTimeline && lineage?.timeline === undefined);
  }

  /** Whether a restore or an unsafe recovery may have lost writes that a standby has. */
  mayHaveLostWritesOf(record: MirrorRecord): boolean {
    return (
      this.hasLeftTimelineOf(record) || this.hasUndatedRestore(record) || this.#state.recoveredUpTo > record.cursor
    );
  }

  /** Closes a revision that covers every acknowledged write, and returns it. */
  async cut(signal?: AbortSignal): Promise<number> {
    const state = await this.refresh(signal);
    const revision = Math.max(state.revision, state.timeMs * 1000);
    await atSource(this.client.mirror.close(revision, { timeoutMs: requestTimeoutMs, signal }));
    if (this.#cuts.push({ revision, timeMs: findCompleteTime(state) }) > cutsMax) this.#cuts.shift();
    return revision;
  }

  async *changes(request: LogRequest, signal: AbortSignal): AsyncGenerator<LogBatch, void> {
    const { upTo } = request;
    // A read without `upTo` needs no timeout, because the heartbeat detects an unavailable source.
    const timeoutMs = upTo === undefined ? undefined : requestTimeoutMs;
    try {
      const open = (stop: AbortSignal): AsyncIterable<LogBatch> =>
        this.client.history.changes(request, { signal: stop, timeoutMs });
      for await (const batch of readAhead(open, signal)) {
        if (upTo === undefined && batch.changes.length > 0) this.#checkRole(signal);
        yield batch;
      }
    } catch (error) {
      throw toSourceError(error);
    }
  }

  /** Returns the fields that a standby's record has once the changes up to `cursor` have been applied. */
  describeProgress(cursor: number, before: MirrorRecord): Partial<MirrorRecord> {
    const { revision, timeMs, revisionLeadMs, retainMs } = this.#state;
    // After a wrong time, revisions stay in the future, and only the cuts say when one was current.
    const tellsTime = revisionLeadMs <= revisionLeadMsMax && cursor >= this.#writable.fromRevision;
    const revisionMs = tellsTime ? Math.min(Math.floor(cursor / 1000), this.#writable.untilMs) : 0;
    const cutMs = this.#cuts.findLast((cut) => cut.revision <= cursor)?.timeMs ?? 0;
    return {
      cursor,
      completeAtMs: Math.max(before.completeAtMs, revisionMs, cutMs),
      sourceRevision: Math.max(revision, cursor),
      sourceTimeMs: timeMs + Math.ceil(this.client.runtime.nowMs() - this.#inspectedAtMs),
      retainMs,
    };
  }

  close(): void {
    this.client.close();
  }

  /**
   * Keeps the reported lag of a busy source below the heartbeat interval. One shard is enough, because a
   * switchover freezes all of them before another keyspace accepts writes.
   */
  #checkRole(signal: AbortSignal): void {
    if (this.#isCheckingRole || !isWritable(this.#state.record)) return;
    this.#isCheckingRole = true;
    this.client.mirror
      .inspect({ timeoutMs: requestTimeoutMs, signal }, firstShard)
      // The heartbeat makes the same request, and reports its failure.
      .then(
        (state) => this.#noteRole(state),
        () => undefined,
      )
      .finally(() => (this.#isCheckingRole = false));
  }

  #noteRole({ record, recordAgeMs, timeMs }: MirrorState): void {
    if (!isWritable(record)) return;
    const fromRevision = record === undefined ? 0 : Math.max(record.promotedAt, (timeMs - recordAgeMs) * 1000);
    this.#writable = { fromRevision, untilMs: timeMs };
  }
}

/**
 * Returns the time before which the source has every acknowledged write. If it is read-only, those writes go
 * to another keyspace, and a standby of it cannot be more complete than it is itself.
 */
function findCompleteTime({ record, recordAgeMs, timeMs }: MirrorState): number {
  if (record === undefined || isWritable(record)) return timeMs;
  if (record.role === MirrorRole.FROZEN) return record.isHandedOver ? timeMs - recordAgeMs : timeMs;
  return record.role === MirrorRole.STANDBY ? record.completeAtMs : 0;
}

/** Makes a failure say that it comes from the source, because both clusters have the same errors. */
export async function atSource<T>(work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    throw toSourceError(error);
  }
}

const sourcePrefix = 'at the source: ';

export function isSourceError(error: unknown): boolean {
  return error instanceof SkerryError && error.message.startsWith(sourcePrefix);
}

export function toSourceError(error: unknown): unknown {
  if (!(error instanceof SkerryError)) return error;
  const { code, retryable, details } = error;
  return new SkerryError(code, sourcePrefix + errorMessage(error), { cause: error, retryable, details });
}
