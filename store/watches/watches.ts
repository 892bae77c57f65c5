import type { MemoryAccount } from '../../src/base/memory_account.js';
import { inMicrotask } from '../../src/base/microtask.js';
import type { Permissions } from '../../src/access/permissions.js';
import { must } from '../../src/base/assert.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import { epochNotMatch, invalidArgument, serverIsBusy, shardNotFound } from '../../src/model/wire_errors.js';
import { encodeErrorResult, encodeWatchResult, ResultKind, type ScanOp } from '../../src/net/wire/kv_codec.js';
import type { StoreAccess } from '../access/store_access.js';
import type { Caller, KvCall } from '../kv/kv_call.js';
import { leaderError, unreadableError } from '../kv/wrong_replica.js';
import type { StoreAdmission } from '../kv/store_admission.js';
import { busyRetryAfterMs, watchesMax } from '../limits.js';
import type { Replicas } from '../replicas/replicas.js';
import { getEpoch } from '../shard/descriptor.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import { ShardWatches, parseTarget, StoreWatch } from './watch.js';

/**
 * Watches notify clients of changes to a range or a list of keys.
 *
 *   client                         leader of the shard
 *     │ ── watch, range ─────────────▶ │  gets a read index, then starts recording changes
 *     │ ◀──────── since revision R ─── │
 *     │ ── reads of the range ───────▶ │  ordinary reads
 *     │ ── credit for N results ─────▶ │
 *     │ ◀─ changes, coalesced by key ─ │
 *
 * The client loads the initial state with ordinary reads, so the store only delivers later changes. No change
 * is missed between the two (INV-55). A write up to R has already been applied, so every linearizable read
 * after the response sees it, and every write that is applied later is recorded. (A transaction's write may
 * have a revision below R, but it is above the key's previous revision because the key was locked.) Changes
 * that another store has already delivered are not repeated, because R follows a read index.
 *
 * - A client without credit is sent nothing, and its changes are coalesced to one row per key. Above a limit
 *   they are all dropped, and the client gets a new R from which to reread. A watch of single keys ends
 *   instead, because a reread would hide that one was created and deleted (absence_watch.ts of the client).
 * - A watch ends with an error when its shard's range or leader changes. The client then opens a new one.
 * - An idle watch costs only memory and has no timers. The changes of one apply batch are sent together.
 */
export class Watches {
  readonly #replicas: Replicas;
  readonly #access: StoreAccess;
  readonly #admission: StoreAdmission;
  readonly #shards = new Map<number, ShardWatches>();
  #due: StoreWatch[] = [];
  /** Watches with pending changes whose clients have too many unread responses. */
  readonly #parked = new Set<StoreWatch>();
  readonly #memory: MemoryAccount;
  /** Open watches. One with a list of keys counts once for each key, as it takes that much memory. */
  count = 0;
  /** Tests lower this limit. */
  readonly limits = { watches: watchesMax };

  constructor(replicas: Replicas, access: StoreAccess, admission: StoreAdmission, memory: MemoryAccount) {
    this.#memory = memory;
    this.#replicas = replicas;
    this.#access = access;
    this.#admission = admission;
  }

  hasShard(shardId: number): boolean {
    return this.#shards.has(shardId);
  }

  /** Opens a watch that has its read index. `version` and `permissions` are those with which it was admitted. */
  begin(call: KvCall, version: number, permissions: Permissions | null, scan: ScanOp): void {
    const { op, caller, machine } = call;
    const target = parseTarget(machine.shardKeys, scan);
    const added = target?.names.length ?? 1;
    const busy = this.count + added > this.limits.watches ? serverIsBusy('watches', busyRetryAfterMs) : null;
    const denial = this.#access.admit(caller).permissions === permissions ? null : permissionsChanged();
    const twice = caller.watches?.has(op.id) === true ? invalidArgument('id', 'IN_USE') : null;
    const rejection = this.#findRejection(machine, version) ?? busy ?? denial ?? twice;
    // If the caller has no watch list, its stream is closing.
    if (rejection !== null || target === null || !caller.watches) {
      call.fail(rejection ?? epochNotMatch([machine.shard]));
      return;
    }
    const watch = new StoreWatch(op.id, machine.shardId, caller, permissions, target);
    this.#getShardWatches(machine, version).add(watch);
    this.count += added;
    caller.watches.set(watch.id, {
      allow: (results) => {
        watch.credit += results;
        this.#markPending(watch);
      },
      end: () => this.#end(watch),
    });
    call.complete(ResultKind.watch, encodeWatchResult({ changes: [], sinceRevision: machine.revision }));
  }

  /** Resumes the parked watches after clients have read responses. */
  resume(): void {
    if (this.#parked.size === 0) return;
    const parked = [...this.#parked];
    this.#parked.clear();
    for (const watch of parked) this.#send(watch);
  }

  /**
   * Precedes a response that says that a key is missing. Each of the caller's watches of that key delivers
   * its pending events or ends, because the caller takes their silence as proof that nothing was written.
   */
  flushKey(caller: Caller, shardId: number, engineKey: Buffer): void {
    for (const watch of this.#shards.get(shardId)?.findByKey(engineKey) ?? []) {
      if (watch.caller !== caller) continue;
      this.#send(watch);
      if (watch.hasPendingUpdates && caller.watches?.has(watch.id) === true)
        this.#endWith(watch, encodeErrorResult(serverIsBusy('watches', busyRetryAfterMs)));
    }
  }

  /** Closes the watches that a shard can no longer serve after its descriptor, leader or replica changed. */
  shardChanged(shardId: number): void {
    const watches = this.#shards.get(shardId);
    if (watches === undefined) return;
    const rejection = this.#findRejection(watches.machine, watches.version);
    if (rejection === null) return;
    const body = encodeErrorResult(rejection);
    for (const watch of [...watches.all()]) this.#endWith(watch, body);
  }

  /** Closes the watches whose permissions have changed. Their clients reopen them and are authorized again. */
  accessChanged(): void {
    const body = encodeErrorResult(permissionsChanged());
    for (const watch of [...this.#shards.values()].flatMap((watches) => [...watches.all()])) {
      if (this.#access.admit(watch.caller).permissions !== watch.permissions) this.#endWith(watch, body);
    }
  }

  #endWith(watch: StoreWatch, error: Buffer): void {
    this.#end(watch);
    watch.caller.watches?.delete(watch.id);
    watch.caller.respond(watch, ResultKind.error, error);
  }

  /** Returns the error if a shard can no longer serve its watches, or null. */
  #findRejection(machine: ShardStateMachine, version: number): TypedError | null {
    const { shardId, shard } = machine;
    const obstacle = this.#replicas.machine(shardId) === machine ? machine.findReadObstacle() : 'absent';
    // A routing error makes the client reopen its watch at the replica that has the keys now.
    if (obstacle === 'absent' || obstacle === 'installing') return shardNotFound(shardId);
    if (getEpoch(shard).version !== version || obstacle === 'merging') return epochNotMatch([shard]);
    const group = this.#replicas.group(shardId);
    if (group?.isLeader() !== true) return leaderError(machine, group);
    return obstacle === null ? null : unreadableError(machine, obstacle);
  }

  #getShardWatches(machine: ShardStateMachine, version: number): ShardWatches {
    const { shardId } = machine;
    const known = this.#shards.get(shardId);
    if (known?.machine === machine) return known;
    // Close the watches of a replica that has been replaced.
    this.shardChanged(shardId);
    const watches = new ShardWatches(machine, version, (watch) => this.#markPending(watch));
    this.#shards.set(shardId, watches);
    machine.changes.subscribe(watches);
    return watches;
  }

  #end(watch: StoreWatch): void {
    const watches = must(this.#shards.get(watch.shardId), 'an open watch is in the list of its shard');
    watches.delete(watch);
    this.count -= watch.target.names.length;
    this.#parked.delete(watch);
    this.#memory.add(-watch.countedBytes);
    watch.countedBytes = 0;
    watch.credit = 0;
    // Drop the pending changes.
    watch.requireReread();
    if (!watches.isEmpty) return;
    this.#shards.delete(watch.shardId);
    watches.machine.changes.unsubscribe(watches);
  }

  #markPending(watch: StoreWatch): void {
    if (watch.isDue) return;
    watch.isDue = true;
    // Flush after the current apply batch, so that events share frames with its responses.
    if (this.#due.length === 0) inMicrotask(() => this.#sendAll());
    this.#due.push(watch);
  }

  #sendAll(): void {
    const due = this.#due;
    this.#due = [];
    for (const watch of due) {
      watch.isDue = false;
      this.#send(watch);
    }
  }

  /** Sends as many results as the client has credit for, and accounts for the rest. */
  #send(watch: StoreWatch): void {
    const machine = this.#shards.get(watch.shardId)?.machine;
    if (machine === undefined) return;
    while (watch.credit > 0 && watch.hasPendingUpdates) {
      if (!this.#admission.hasCapacityFor(watch.caller.load)) {
        this.#parked.add(watch);
        break;
      }
      if (watch.target.isKey && watch.hasDroppedChange) {
        this.#endWith(watch, encodeErrorResult(serverIsBusy('watches', busyRetryAfterMs)));
        return;
      }
      watch.credit--;
      watch.caller.respond(watch, ResultKind.watch, watch.take(machine.revision));
    }
    if (watch.bytes > watch.countedBytes && !this.#memory.fits(watch.bytes - watch.countedBytes)) watch.requireReread();
    this.#memory.add(watch.bytes - watch.countedBytes);
    watch.countedBytes = watch.bytes;
  }
}

/** A retryable error, which makes the client reopen the watch and be authorized again. */
function permissionsChanged(): TypedError {
  return serverIsBusy('access_changed', busyRetryAfterMs);
}
