/**
 * A bug that the simulator must detect. It is injected by patching one compiled file, so the product needs no
 * switch for it.
 */
export interface SimMutant {
  readonly name: string;
  readonly area:
    | 'core'
    | 'durability'
    | 'routing'
    | 'sessions'
    | 'reads'
    | 'membership'
    | 'merge'
    | 'watches'
    | 'transactions'
    | 'history'
    | 'expiry'
    | 'locks';
  /** The path relative to the directory of compiled files. */
  readonly file: string;
  /** The text to replace, which must occur exactly once in the file. */
  readonly find: string;
  readonly replace: string;
  readonly about: string;
}

export const simMutants: readonly SimMutant[] = [
  {
    name: 'vote-for-any-log',
    area: 'core',
    file: 'src/raft/election.js',
    find: 'const granted = free && core.log.isUpToDate(m.index, m.logTerm);',
    replace: 'const granted = free;',
    about: 'a vote goes to a candidate whose log lacks committed entries (Raft §5.4.1)',
  },
  {
    name: 'minority-commits',
    area: 'core',
    file: 'src/raft/replication.js',
    find: 'leadership.peers.quorumMatch()',
    replace: 'core.log.lastIndex()',
    about: 'a leader commits entries that only it has (Raft §5.3)',
  },
  {
    name: 'acknowledge-before-sync',
    area: 'durability',
    file: 'src/multiraft/turn/turn_writer.js',
    find: 'if (this.#host.log.pendingSinceMs === null)',
    replace: 'if (true)',
    about: 'votes and entries count before they are on disk (INV-20)',
  },
  {
    name: 'address-stays-lost',
    area: 'membership',
    file: 'store/placement/registration.js',
    find: 'if (address !== this.address)',
    replace: 'if (false)',
    about: 'a store does not reclaim an address that was reassigned while it was disconnected',
  },
  {
    name: 'forget-applied-sequences',
    area: 'sessions',
    file: 'store/shard/session_table.js',
    find: "if (has(session.applied, sequence))\n        return 'duplicate';",
    replace: '',
    about: 'a retried write is applied again (INV-44)',
  },
  {
    name: 'writes-without-turns',
    area: 'sessions',
    file: 'src/client/router/admission_control.js',
    find: '!this.#keyQueues.enter(operation.queueEntry)',
    replace: '(this.#keyQueues, false)',
    about:
      'a write overtakes an earlier one of its client to the same key, which is backing off or is in a broken connection',
  },
  {
    name: 'write-outside-the-shard',
    area: 'routing',
    file: 'store/shard/shard_write.js',
    find: 'if (!shard.contains(this.keyAt(at)))',
    replace: 'if (false)',
    about: 'a write that was proposed before a split is applied by the shard that lost its key (INV-45)',
  },
  {
    name: 'read-without-asking',
    area: 'reads',
    file: 'store/kv/read_batcher.js',
    find: 'group.readIndex((failure) => {',
    replace: 'void Promise.resolve(null).then((failure) => {',
    about: 'a replica serves a linearizable read from its local state (thesis §6.4)',
  },
  {
    name: 'merge-without-the-rows-of-the-source',
    area: 'merge',
    file: 'store/shard/shard_state_machine.js',
    find: 'tombstoneReplica(ctx.batch, source.shard, source.replicaId);',
    replace:
      'ctx.batch.deleteRange(source.shardKeys.start, source.shardKeys.end); tombstoneReplica(ctx.batch, source.shard, source.replicaId);',
    about: 'destroying a merged source deletes rows that now belong to its target (INV-46)',
  },
  {
    name: 'watch-that-outlives-its-shard',
    area: 'watches',
    file: 'store/store.js',
    find: 'this.kv.watches.shardChanged(shardId);',
    replace: '',
    about: 'a watcher waits for changes at a store that no longer leads their shard',
  },
  {
    name: 'forget-who-is-gone',
    area: 'watches',
    file: 'src/client/watch/watch_part.js',
    find: 'const unseen = new Set(this.#known.keys());',
    replace: 'const unseen = new Set();',
    about: 'a watcher never learns of entries that were deleted while it was disconnected',
  },
  {
    name: 'commit-at-any-time',
    area: 'transactions',
    file: 'store/transactions/lock_conflicts.js',
    find: "if (step?.content.$case === 'commit' && isPastDeadline(step.content.value.earliest, step.content.value, revision))",
    replace: 'if (false)',
    about: 'a transaction is committed although others have rolled back its locks (INV-49)',
  },
  {
    name: 'check-without-a-lock',
    area: 'transactions',
    file: 'store/transactions/apply_step.js',
    find: 'for (const key of write.checkKeys)\n        writes.set(',
    replace: 'for (const key of [])\n        writes.set(',
    about: 'a key that a transaction has checked changes before it is committed: write skew (INV-49)',
  },
  {
    name: 'range-without-a-lock',
    area: 'transactions',
    file: 'store/transactions/apply_step.js',
    find: 'for (const range of step.ranges)',
    replace: 'for (const range of [])',
    about: 'a key is inserted into a range between its validation and the commit: a phantom (INV-49)',
  },
  {
    name: 'split-without-its-locks',
    area: 'transactions',
    file: 'store/shard/shard_state_machine.js',
    find: 'const { right: locks, leftRows, boundaryRow } = this.#lockTable.splitAt(this.shardKeys.end);',
    replace:
      'this.#lockTable.splitAt(this.shardKeys.end); const locks = new LockTable(), leftRows = [], boundaryRow = null;',
    about: 'the new shard of a split does not inherit its locks (INV-49)',
  },
  {
    name: 'read-past-a-lock',
    area: 'transactions',
    file: 'store/transactions/visibility.js',
    find: 'const conflict = locks.findReadConflict(key);',
    replace: 'const conflict = null;',
    about: 'a read returns a value that a committed transaction has replaced (INV-49)',
  },
  {
    name: 'expire-by-the-leaders-own-clock',
    area: 'expiry',
    file: 'store/kv/expiry_filter.js',
    find: 'this.isClockBehind = true;',
    replace: 'return true;',
    about: 'an entry that one leader found expired reappears under another one (INV-48)',
  },
  {
    name: 'clock-that-goes-back',
    area: 'expiry',
    file: 'store/shard/shard_clock.js',
    find: 'Math.max(1, this.timeMs, stamp.timeMs, countedMs)',
    replace: 'Math.max(1, stamp.timeMs)',
    about: 'a leader whose clock is behind sets the time of the shard back (INV-48)',
  },
  {
    name: 'revision-advances-time',
    area: 'expiry',
    file: 'store/shard/shard_clock.js',
    find: 'Math.max(1, this.timeMs, stamp.timeMs, countedMs)',
    replace: 'Math.max(1, Math.floor(this.revision / 1000), stamp.timeMs, countedMs)',
    about: 'the cleanup of a transaction makes entries expire early (INV-48)',
  },
  {
    name: 'own-clock-is-cluster-time',
    area: 'expiry',
    file: 'store/clock/cluster_clock.js',
    find: '(this.#offsetMs ?? this.trusted.offsetMs)',
    replace: 'this.trusted.offsetMs',
    about: 'a store that starts with a wrong clock is not outvoted (INV-48)',
  },
  {
    name: 'jump-is-trusted',
    area: 'expiry',
    file: 'store/clock/trusted_clock.js',
    find: 'Math.abs(deviationMs) > slewDistanceMsMax',
    replace: '(this.offsetMs += deviationMs)',
    about: 'a jump of all wall clocks becomes the cluster time (INV-48)',
  },
  {
    name: 'remove-what-was-renewed',
    area: 'expiry',
    file: 'store/expiry/expiry_sweeper.js',
    find: 'row !== null && isExpired(row, machine.timeUs)',
    replace: 'row !== null',
    about: 'an entry is removed because of a TTL index row from before its renewal (INV-50)',
  },
  {
    name: 'no-hint-after-renewal',
    area: 'expiry',
    file: 'store/expiry/expiry_sweeper.js',
    find: 'replicas.ttlIndex.add(batch, key, expiresAtMs);',
    replace: '{ }',
    about: 'an entry that was renewed is never found when it expires (INV-50)',
  },
  {
    name: 'snapshot-without-hints',
    area: 'expiry',
    file: 'store/snapshots/shard_snapshot.js',
    find: '?.mayExpire === true',
    replace: '?.mayExpire === null',
    about: 'a replica that began with a snapshot never removes expired entries (INV-50)',
  },
  {
    name: 'lock-without-end',
    area: 'locks',
    file: 'src/client/locks/lease.js',
    find: 'return this.ttl * leaseHeldShare - this.#since(this.#oldest);',
    replace: 'return this.ttl * 10 - this.#since(this.#oldest);',
    about: 'a holder that was partitioned or paused continues as if it held its lock',
  },
  {
    name: 'lock-that-waits-for-its-timer',
    area: 'locks',
    file: 'src/client/locks/lease.js',
    find: 'aborted: { get: checkDeadline },',
    replace: 'aborted: { get: () => this.#hasEnded },',
    about: 'a holder continues after a stall until a timer reports that its lock is lost',
  },
  {
    name: 'holding-nothing',
    area: 'locks',
    file: 'src/client/kv/atomic.js',
    find: 'this.#checks.push({ ...toLockCheck(held), named: held.name });',
    replace: '',
    about: 'a holder writes after a later one',
  },
  // These mutants reintroduce bugs that the simulator has found.
  {
    name: 'wait-for-a-store-that-is-down',
    area: 'membership',
    file: 'placement/operators/step.js',
    find: 'return checkStoresPresent([storeId], view) ?? wait(reason);',
    replace: 'return wait(reason);',
    about: 'a move to a store that died holds its shard for a quarter of an hour',
  },
  {
    name: 'silent-tombstone',
    area: 'membership',
    file: 'store/replicas/replicas.js',
    find: 'this.#addressed.set(groupId, { replicaId: existing.replicaId, atMs: this.#options.runtime.nowMs() });',
    replace: '',
    about: 'placement never learns that a member of a shard was destroyed because of an outdated configuration',
  },
  {
    name: 'late-commit',
    area: 'history',
    file: 'store/history/shard_history.js',
    find: 'resolved = lock.revision;',
    replace: '{ }',
    about: 'a revision counts as resolved although a transaction may still commit below it (INV-70)',
  },
  {
    name: 'snapshot-keeps-later-changes',
    area: 'history',
    file: 'store/history/snapshot_part.js',
    find: 'change.revision > revision',
    replace: 'false',
    about: 'a snapshot contains changes above its revision',
  },
  {
    name: 'split-forgets-the-log',
    area: 'history',
    file: 'store/history/shard_history.js',
    find: 'inherited: listStreams(history, parent)',
    replace: 'inherited: []',
    about: 'the new shard of a split lacks the earlier changes of its keys (INV-71)',
  },
];

export function findMutant(name: string): SimMutant | undefined {
  return simMutants.find((mutant) => mutant.name === name);
}
