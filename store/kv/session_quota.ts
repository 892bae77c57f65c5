import { findSessionOwner } from '../../src/access/session_owner.js';
import { markReached } from '../../src/base/coverage_marks.js';
import type { MemoryAccount } from '../../src/base/memory_account.js';
import type { Runtime } from '../../src/base/runtime.js';
import type { SessionEra } from '../../src/gen/skerry/v1/access.js';
import { sessionQuotaExceeded, type TypedError } from '../../src/model/wire_errors.js';
import { DistinctArchives, type PackedSessions, type SessionArchive } from '../shard/session_archive.js';
import type { SessionTable } from '../shard/session_table.js';
import type { ShardWrite } from '../shard/shard_write.js';

/** While sessions begin, the archives are counted at this interval. A user can overdraw by that much. */
const recountMs = 1_000;
/** A retry may exceed the quota by this factor, because its rejection would leave its outcome unknown. */
const retryFactor = 1.25;

interface SessionQuotaOptions {
  readonly runtime: Pick<Runtime, 'nowMs'>;
  readonly account: MemoryAccount;
  readonly replicas: { machines(): Iterable<{ readonly state: { readonly sessions: SessionTable } }> };
  readonly access: { readonly sessionEras: readonly SessionEra[] };
}

/**
 * Bounds the memory of archived sessions (../shard/session_archive.ts), which no shard may forget early.
 *
 * The store charges the archives of all its replicas to one account. While that is full, its leaders reject
 * the writes that would begin a session in a crowded table, but only for the users who have reached their fair
 * share: the account would be full even if no user held more than they do (max-min fairness). A single user can
 * thus have the whole account, and no user loses its share to the others. The writes are not proposed, so the
 * replicas need not agree on any of this.
 *
 * The id of a session names its user, also if a gateway sends the write on that user's behalf.
 */
export class SessionQuota {
  readonly #options: SessionQuotaOptions;
  readonly #archiveUsage = new WeakMap<PackedSessions, ReadonlyMap<number, number>>();
  /** For each owner, the bytes of the account if no user held more. It is empty unless the account is full. */
  readonly #usage = new Map<number, number>();
  #countedAtMs = -Infinity;

  constructor(options: SessionQuotaOptions) {
    this.#options = options;
  }

  /** Returns the error for a write that may not be proposed, or null. */
  check(sessions: SessionTable, { command, step }: ShardWrite): TypedError | null {
    const error = this.#checkSession(sessions, command.sessionId, command.sequence, command.retry);
    if (error !== null || step?.content.$case !== 'commit') return error;
    for (const { sessionId, sequence } of step.content.value.group?.members ?? []) {
      const memberError = this.#checkSession(sessions, sessionId, sequence, true);
      if (memberError !== null) return memberError;
    }
    return null;
  }

  #checkSession(sessions: SessionTable, sessionId: number, sequence: number, isRetry: boolean): TypedError | null {
    if (sessionId === 0 || sessions.hasRoom || sessions.isActive(sessionId)) return null;
    const { runtime, account, access } = this.#options;
    if (runtime.nowMs() - this.#countedAtMs >= recountMs) this.recount();
    if (this.#usage.size === 0) return null;
    const cappedBytes = this.#usage.get(findSessionOwner(sessionId, access.sessionEras)) ?? 0;
    const bytesMax = account.bytesMax * (isRetry ? retryFactor : 1);
    if (account.bytes < bytesMax || cappedBytes < bytesMax || sessions.hasOutcome(sessionId, sequence)) return null;
    markReached('session-quota-reached');
    account.refusals++;
    return sessionQuotaExceeded();
  }

  /** Brings the account up to date. The store also calls this periodically, so that it sees expiries. */
  recount(): void {
    const { runtime, account, replicas } = this.#options;
    this.#countedAtMs = runtime.nowMs();
    const archives = shareArchives(replicas);
    let bytes = 0;
    for (const archive of archives) bytes += archive.bytes;
    account.add(bytes - account.bytes);
    this.#usage.clear();
    if (bytes < account.bytesMax) return;
    const held = new Map<number, number>();
    for (const archive of archives) {
      for (const [owner, own] of this.#measure(archive)) held.set(owner, (held.get(owner) ?? 0) + own);
    }
    let smallerBytes = 0;
    for (const [at, [owner, own]] of [...held].sort(([, a], [, b]) => a - b).entries()) {
      this.#usage.set(owner, smallerBytes + own * (held.size - at));
      smallerBytes += own;
    }
  }

  /** Divides all bytes of an archive among the owners of its sessions. */
  #measure(archive: SessionArchive): ReadonlyMap<number, number> {
    const known = this.#archiveUsage.get(archive.packed);
    if (known !== undefined) return known;
    const { sessionEras } = this.#options.access;
    const usage = new Map<number, number>();
    for (let at = 0; at < archive.count; at++) {
      const owner = findSessionOwner(archive.idAt(at), sessionEras);
      usage.set(owner, (usage.get(owner) ?? 0) + archive.bytesAt(at));
    }
    this.#archiveUsage.set(archive.packed, usage);
    return usage;
  }
}

/**
 * Returns the distinct archives of a store, and makes the equal ones share their buffers. The parts of a split
 * begin that way, but each loads its own rows after a restart or from a snapshot.
 */
function shareArchives(replicas: SessionQuotaOptions['replicas']): ReadonlySet<SessionArchive> {
  const distinct = new DistinctArchives();
  const members = new Set<SessionArchive>();
  for (const { state } of replicas.machines()) {
    for (const archive of state.sessions.archives) {
      const member = distinct.add(archive);
      archive.shareWith(member);
      members.add(member);
    }
  }
  return members;
}
