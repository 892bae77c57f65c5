import { findSessionOwner } from '../../src/access/session_owner.js';
import { markReached } from '../../src/base/coverage_marks.js';
import type { Runtime } from '../../src/base/runtime.js';
import { SessionRecord, type SessionStride } from '../../src/gen/skerry/v1/kv.js';
import { toMapKey } from '../../src/model/encoded_key.js';
import { serverIsBusy, sessionQuotaExceeded, type TypedError } from '../../src/model/wire_errors.js';
import { type Engine, EngineError } from '../../src/storage/engine.js';
import { busyRetryAfterMs, sessionDiskShare } from '../limits.js';
import type { SessionArchive } from '../shard/session_archive.js';
import { listsSequence } from '../shard/session_record.js';
import type { SessionTable } from '../shard/session_table.js';
import type { ShardWrite } from '../shard/shard_write.js';

/** While sessions begin, the archives are counted at this interval. A user can overdraw by that much. */
const recountMs = 1_000;
/** A retry may exceed the quota by this factor, because its rejection would leave its outcome unknown. */
const retryFactor = 1.25;
/** The lookups that are kept for the next attempt of a retry. A forgotten one is repeated. */
const lookupsMax = 4_096;

interface SessionQuotaOptions {
  readonly runtime: Pick<Runtime, 'nowMs'>;
  readonly diskBytes: () => number;
  readonly replicas: {
    readonly engine: Pick<Engine, 'getMany'>;
    machines(): Iterable<{ readonly state: { readonly sessions: SessionTable } }>;
  };
  readonly access: { readonly sessionEras: readonly SessionStride[] };
  readonly fatal: (error: unknown) => void;
}

/** Whether the archives had the outcome of a write. */
interface OutcomeLookup {
  readonly archives: readonly SessionArchive[];
  result: 'pending' | 'found' | 'absent';
}

/**
 * Bounds the disk space of archived sessions (../shard/session_archives.ts), which no shard may forget early.
 *
 * The archives of all replicas of a store share one quota. While that is used up, the store's leaders reject the
 * writes that would begin a session in a crowded table, but only for the users who have reached their fair share:
 * the quota would be used up even if no user held more than they do (max-min fairness). A single user can thus
 * have the whole quota, and no user loses its share to the others. The writes are not proposed, so the replicas
 * need not agree on any of this.
 *
 * The id of a session names its user, also if a gateway sends the write on that user's behalf.
 */
export class SessionQuota {
  /** The part of the disk that the archives may take. */
  diskShare: number = sessionDiskShare;
  readonly #options: SessionQuotaOptions;
  /** For each owner, the bytes of all archives if no user held more. It is empty within the quota. */
  readonly #usage = new Map<number, number>();
  readonly #lookups = new Map<string, OutcomeLookup>();
  #countedAtMs = -Infinity;

  constructor(options: SessionQuotaOptions) {
    this.#options = options;
  }

  /** Returns the error for a write that may not be proposed, or null. */
  check(sessions: SessionTable, { command, step }: ShardWrite): TypedError | null {
    let error = this.#checkSession(sessions, command.sessionId, command.sequence, command.retry);
    if (step?.content.$case !== 'commit') return error;
    for (const { sessionId, sequence } of step.content.value.group?.members ?? []) {
      // All members are checked, so that their lookups run at the same time.
      const memberError = this.#checkSession(sessions, sessionId, sequence, true);
      error ??= memberError;
    }
    return error;
  }

  #checkSession(sessions: SessionTable, sessionId: number, sequence: number, isRetry: boolean): TypedError | null {
    if (sessionId === 0 || sessions.hasRoom || sessions.isActive(sessionId)) return null;
    const { runtime, access } = this.#options;
    if (runtime.nowMs() - this.#countedAtMs >= recountMs) this.recount();
    if (this.#usage.size === 0) return null;
    const cappedBytes = this.#usage.get(findSessionOwner(sessionId, access.sessionEras)) ?? 0;
    if (cappedBytes < this.#bytesMax * (isRetry ? retryFactor : 1)) return null;
    const outcome = isRetry ? this.#lookUp(sessions, sessionId, sequence) : 'absent';
    if (outcome === 'found') return null;
    if (outcome === 'pending') return serverIsBusy('session_quota', busyRetryAfterMs);
    markReached('session-quota-reached');
    return sessionQuotaExceeded();
  }

  get #bytesMax(): number {
    return this.#options.diskBytes() * this.diskShare;
  }

  /** Starts to read the copies of a session, unless an earlier attempt of the write has done that. */
  #lookUp(sessions: SessionTable, sessionId: number, sequence: number): OutcomeLookup['result'] {
    const { replicas, fatal } = this.#options;
    const keys: Buffer[] = [];
    sessions.addKeysToRead(sessionId, sequence, keys);
    if (keys.length === 0) return 'absent';
    const name = `${sessionId}/${sequence}`;
    const { archives } = sessions;
    const known = this.#lookups.get(name);
    if (known !== undefined && (known.result !== 'absent' || known.archives === archives)) return known.result;
    const lookup: OutcomeLookup = { archives, result: 'pending' };
    this.#lookups.set(name, lookup);
    const [oldest = name] = this.#lookups.keys();
    if (this.#lookups.size > lookupsMax) this.#lookups.delete(oldest);
    replicas.engine
      .getMany(keys)
      .then((rows) => (lookup.result = rows.some((row) => hasOutcome(row, sequence)) ? 'found' : 'absent'))
      .catch((error: unknown) => {
        // Applying the write reads the rows again, and handles the engine's errors.
        if (error instanceof EngineError) lookup.result = 'found';
        else fatal(error);
      });
    return 'pending';
  }

  /** Returns the bytes of all archives. The replicas that share an archive count it once. */
  recount(): number {
    const { runtime, replicas } = this.#options;
    this.#countedAtMs = runtime.nowMs();
    const archives = new Map<string, SessionArchive>();
    for (const { state } of replicas.machines())
      for (const archive of state.sessions.archives) archives.set(toMapKey(archive.location), archive);
    let totalBytes = 0;
    for (const { summary } of archives.values()) totalBytes += summary.bytes;
    this.#usage.clear();
    if (totalBytes < this.#bytesMax) {
      this.#lookups.clear();
      return totalBytes;
    }
    const held = new Map<number, number>();
    for (const { summary } of archives.values())
      for (const { owner, bytes } of summary.owners) held.set(owner, (held.get(owner) ?? 0) + bytes);
    let smallerBytes = 0;
    for (const [at, [owner, own]] of [...held].sort(([, a], [, b]) => a - b).entries()) {
      this.#usage.set(owner, smallerBytes + own * (held.size - at));
      smallerBytes += own;
    }
    return totalBytes;
  }
}

function hasOutcome(row: Buffer | null, sequence: number): boolean {
  if (row === null) return false;
  const record = SessionRecord.decode(row);
  return listsSequence(record, 'applied', sequence) || listsSequence(record, 'refused', sequence);
}
