import { errorMessage } from '../../base/thrown.js';
import type { MirrorState } from '../../client/core/history/mirror_access.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { type LogBatch, SkerryError } from '../../client/index.js';
import type { MirrorPeer, MirrorRecord } from '../../net/gen/skerry/v1/mirror.js';
import { cutsMax, requestTimeoutMs, revisionLeadMsMax } from './limits.js';
import { readAhead } from './read_ahead.js';

export interface SourceOptions {
  /** The name of the source keyspace. */
  readonly sourceName: string;
  /** Connects with `pinKeyspace`, so that the client never continues in a recreated keyspace. */
  readonly connectSource: () => Promise<KeyspaceClient>;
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

  private constructor(client: KeyspaceClient, name: string, state: MirrorState) {
    this.client = client;
    this.peer = { clusterId: client.clusterId, keyspaceId: client.keyspaceId, name };
    this.#state = state;
    this.#inspectedAtMs = client.runtime.nowMs();
  }

  static async open({ sourceName, connectSource }: SourceOptions): Promise<MirrorSource> {
    const client = await atSource(connectSource());
    try {
      return new MirrorSource(
        client,
        sourceName,
        await atSource(client.mirror.inspect({ timeoutMs: requestTimeoutMs })),
      );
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
    return this.#state;
  }

  /** Closes a revision that covers every acknowledged write, and returns it. */
  async cut(signal?: AbortSignal): Promise<number> {
    const state = await this.refresh(signal);
    const revision = Math.max(state.revision, state.timeMs * 1000);
    await atSource(this.client.mirror.close(revision, { timeoutMs: requestTimeoutMs, signal }));
    if (this.#cuts.push({ revision, timeMs: state.timeMs }) > cutsMax) this.#cuts.shift();
    return revision;
  }

  async *changes(after: number, upTo: number | undefined, signal: AbortSignal): AsyncGenerator<LogBatch, void> {
    // Without an end, the mirror's heartbeat detects that the source is unavailable.
    const timeoutMs = upTo === undefined ? undefined : requestTimeoutMs;
    try {
      yield* readAhead((stop) => this.client.history.changes({ after, upTo }, { signal: stop, timeoutMs }), signal);
    } catch (error) {
      throw toSourceError(error);
    }
  }

  /** Returns the fields that a standby's record has once the changes up to `cursor` have been applied. */
  describeProgress(cursor: number, before: MirrorRecord): Partial<MirrorRecord> {
    const { revision, timeMs, revisionLeadMs, retainMs } = this.#state;
    // After a wrong time, revisions stay in the future, and only the cuts say when one was current.
    const revisionMs = revisionLeadMs > revisionLeadMsMax ? 0 : Math.floor(cursor / 1000);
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
}

/** Makes a failure say that it comes from the source, because both clusters have the same errors. */
export async function atSource<T>(work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    throw toSourceError(error);
  }
}

export function toSourceError(error: unknown): unknown {
  if (!(error instanceof SkerryError)) return error;
  const { code, retryable, details } = error;
  return new SkerryError(code, `at the source: ${errorMessage(error)}`, { cause: error, retryable, details });
}
