import { inMicrotask } from '../../src/base/microtask.js';
import type { Rights } from '../../src/access/rights.js';
import { must } from '../../src/base/assert.js';
import type { TypedError } from '../../src/base/wire_errors.js';
import { epochNotMatch, invalidArgument, serverIsBusy, shardNotFound } from '../../src/base/wire_errors.js';
import { encodeErrorResult, encodeWatchResult, ResultKind, type ScanOp } from '../../src/wire/kv_codec.js';
import type { StoreAccess } from '../access/store_access.js';
import type { KvCall } from '../kv/kv_call.js';
import { leaderError } from '../kv/wrong_replica.js';
import type { StoreAdmission } from '../kv/store_admission.js';
import { busyRetryAfterMs, watchedBytesTotalMax, watchesMax } from '../limits.js';
import type { Replicas } from '../replicas/replicas.js';
import { epochOf } from '../shard/descriptor.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import { ShardWatches, targetOf, StoreWatch } from './watch.js';

/**
 * Watches: clients that are told of changes to a range of keys.
 *
 *   client                         leader of the shard
 *     │ ── watch, range ─────────────▶ │  read point, then: from now on changes are noted
 *     │ ◀──────── since revision R ─── │
 *     │ ── reads of the range ───────▶ │  as always
 *     │ ── so many results, please ──▶ │
 *     │ ◀──── changes, merged by key ─ │
 *
 * The client reads the rows itself, with the operations that there are, so the store only has to tell what
 * comes after. Nothing can fall between the two (INV-55): a write up to R was applied before, so that every
 * linearizable read after the answer sees it; what is applied later is noted. (Of a transaction that may have
 * a revision below R, but above the key's last one: its keys were locked.) What another store told the client
 * before is not told again as news, because R comes behind a read point.
 *
 * - A client that takes nothing gets nothing: what changes meanwhile is merged, one row for each key. Past a
 *   limit all of it is dropped, and the client is given a new R from which to read again.
 * - A watch ends with an error when its shard gets other keys or another leader. The client asks the new one.
 * - An idle watch costs memory only: there are no timers. The news of one pass leave together.
 */
export class Watches {
  private readonly replicas: Replicas;
  private readonly access: StoreAccess;
  private readonly admission: StoreAdmission;
  private readonly shards = new Map<number, ShardWatches>();
  private due: StoreWatch[] = [];
  /** With news for clients that have yet to take other answers. */
  private readonly parked = new Set<StoreWatch>();
  private countedBytes = 0;
  /** Open watches. */
  count = 0;
  /** Tests lower them. */
  readonly limits = { watches: watchesMax, bytes: watchedBytesTotalMax };

  constructor(replicas: Replicas, access: StoreAccess, admission: StoreAdmission) {
    this.replicas = replicas;
    this.access = access;
    this.admission = admission;
  }

  /** Opens a watch that has its read point. `version` and `rights`: those that allowed the call. */
  begin(call: KvCall, version: number, rights: Rights | null, scan: ScanOp): void {
    const { op, caller, machine } = call;
    const target = targetOf(machine.shardKeys, scan);
    const busy = this.count >= this.limits.watches ? serverIsBusy('watches', busyRetryAfterMs) : null;
    const judged = this.access.admit(caller).rights === rights ? null : rightsChanged();
    const twice = caller.watches?.has(op.id) === true ? invalidArgument('id', 'IN_USE') : null;
    const refusal = this.refusalOf(machine, version) ?? busy ?? judged ?? twice;
    // A client without a list of watches is about to leave.
    if (refusal !== null || target === null || !caller.watches) {
      call.fail(refusal ?? epochNotMatch([machine.shard]));
      return;
    }
    const watch = new StoreWatch(op.id, machine.shardId, caller, rights, target);
    this.of(machine, version).add(watch);
    this.count++;
    caller.watches.set(watch.id, {
      allow: (results) => {
        watch.allowed += results;
        this.hasPendingUpdates(watch);
      },
      end: () => this.end(watch),
    });
    call.settle(ResultKind.watch, encodeWatchResult({ changes: [], sinceRevision: machine.revision }));
  }

  /** Clients took answers. */
  resume(): void {
    if (this.parked.size === 0) return;
    const parked = [...this.parked];
    this.parked.clear();
    for (const watch of parked) this.send(watch);
  }

  /** A shard has another descriptor or leader, or is gone: ends the watches that it cannot serve. */
  shardChanged(shardId: number): void {
    const watches = this.shards.get(shardId);
    if (watches === undefined) return;
    const refusal = this.refusalOf(watches.machine, watches.version);
    if (refusal === null) return;
    const body = encodeErrorResult(refusal);
    for (const watch of [...watches.all()]) this.endWith(watch, body);
  }

  /** Somebody may do more or less than before: the watches concerned begin anew, and are judged then. */
  accessChanged(): void {
    const body = encodeErrorResult(rightsChanged());
    for (const watch of [...this.shards.values()].flatMap((watches) => [...watches.all()])) {
      if (this.access.admit(watch.caller).rights !== watch.rights) this.endWith(watch, body);
    }
  }

  private endWith(watch: StoreWatch, error: Buffer): void {
    this.end(watch);
    watch.caller.watches?.delete(watch.id);
    watch.caller.answer(watch, ResultKind.error, error);
  }

  /** Why a shard's watches cannot go on; null: they can. */
  private refusalOf(machine: ShardStateMachine, version: number): TypedError | null {
    const { shardId, shard, phase } = machine;
    if (this.replicas.machine(shardId) !== machine || phase !== 'normal') return shardNotFound(shardId);
    if (epochOf(shard).version !== version || machine.isMerging) return epochNotMatch([shard]);
    const group = this.replicas.group(shardId);
    return group?.isLeader() === true ? null : leaderError(machine, group);
  }

  private of(machine: ShardStateMachine, version: number): ShardWatches {
    const { shardId } = machine;
    const known = this.shards.get(shardId);
    if (known?.machine === machine) return known;
    // Those of a replica that was replaced.
    this.shardChanged(shardId);
    const watches = new ShardWatches(machine, version, (watch) => this.hasPendingUpdates(watch));
    this.shards.set(shardId, watches);
    machine.watcher = watches;
    return watches;
  }

  private end(watch: StoreWatch): void {
    const watches = must(this.shards.get(watch.shardId), 'an open watch is in the list of its shard');
    watches.delete(watch);
    this.count--;
    this.parked.delete(watch);
    this.countedBytes -= watch.countedBytes;
    watch.countedBytes = 0;
    watch.allowed = 0;
    // Drops what it was still to be told.
    watch.readAgain();
    if (!watches.isEmpty) return;
    this.shards.delete(watch.shardId);
    watches.machine.watcher = null;
  }

  private hasPendingUpdates(watch: StoreWatch): void {
    if (watch.isDue) return;
    watch.isDue = true;
    // Runs when the pass that applies changes is through. Its answers leave in the same frames.
    if (this.due.length === 0) inMicrotask(() => this.sendAll());
    this.due.push(watch);
  }

  private sendAll(): void {
    const { due } = this;
    this.due = [];
    for (const watch of due) {
      watch.isDue = false;
      this.send(watch);
    }
  }

  /** Sends what the client allows, and counts the rest. */
  private send(watch: StoreWatch): void {
    const machine = this.shards.get(watch.shardId)?.machine;
    if (machine === undefined) return;
    while (watch.allowed > 0 && watch.hasPendingUpdates) {
      if (!this.admission.hasRoomFor(watch.caller.load)) {
        this.parked.add(watch);
        break;
      }
      watch.allowed--;
      watch.caller.answer(watch, ResultKind.watch, watch.take(machine.revision));
    }
    if (this.countedBytes - watch.countedBytes + watch.bytes > this.limits.bytes) watch.readAgain();
    this.countedBytes += watch.bytes - watch.countedBytes;
    watch.countedBytes = watch.bytes;
  }
}

/** The client asks again, and is judged anew. */
function rightsChanged(): TypedError {
  return serverIsBusy('access_changed', busyRetryAfterMs);
}
