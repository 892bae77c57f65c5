import { ShardState } from '../../../store/shard/shard_state.js';
import { ShardStateMachine } from '../../../store/shard/shard_state_machine.js';
import { type Lock, type Settlement, type TransactionId, TransactionStep } from '../../gen/skerry/v1/kv.js';
import { EntryType } from '../../raft/message.js';
import { noStamp } from '../../net/wire/entry_codec.js';
import { encodeWriteCommand } from '../../net/wire/kv_codec.js';
import { emptyBytes } from '../../net/wire/reader.js';
import { resolutionsPerStep } from './limits.js';
import type { ReplayedReplica } from './replay_shards.js';

/** The numbers of unfinished transactions, by their outcome. */
export interface TransactionCounts {
  readonly committed: number;
  readonly rolledBack: number;
  /** Rolled back although they may have committed, because their primary shard is missing or behind. */
  readonly undetermined: number;
}

/**
 * Resolves the locks of unfinished transactions. A transaction has committed if any replica has its commit
 * record, which is deleted only after all of its locks are resolved. Otherwise it can no longer commit.
 */
export class TransactionResolver {
  /** The commit revisions, by transaction. */
  readonly #revisions = new Map<string, number>();
  readonly #outcomes = new Map<string, keyof TransactionCounts>();
  readonly #resolved = new Set<ReplayedReplica>();
  readonly #replicas: readonly ReplayedReplica[];

  /** `replicas` are all replicas of one keyspace, in order of preference. */
  constructor(replicas: readonly ReplayedReplica[]) {
    this.#replicas = replicas;
    for (const replica of replicas) {
      for (const { key, lock } of replica.machine.locks.all()) {
        if (!isCommitRecord(lock)) continue;
        // A remnant can have the effects of uncommitted entries, so its record counts only together with its rows.
        if (replica.isRemnant === true && this.#findPreferred(key) !== replica) continue;
        this.#revisions.set(transactionKey(lock.id), lock.revision);
      }
    }
  }

  get counts(): TransactionCounts {
    const counts = { committed: 0, rolledBack: 0, undetermined: 0 };
    for (const outcome of this.#outcomes.values()) counts[outcome]++;
    return counts;
  }

  /** Commits or rolls back the write locks of a replica, with the steps of a lock resolver. */
  async resolve(replica: ReplayedReplica): Promise<void> {
    const { store, machine } = replica;
    if (this.#resolved.has(replica) || machine.locks.isEmpty) return;
    this.#resolved.add(replica);
    const settlements: Settlement[] = [];
    for (const { key, lock } of machine.locks.all()) {
      // Commit records and locks that only protect reads leave no trace in a backup.
      if (lock.write === undefined) continue;
      const revision = this.#revisions.get(transactionKey(lock.id)) ?? 0;
      // A remnant can keep a lock long after the commit record was deleted.
      const uncommitted = replica.isRemnant !== true && this.#hasCurrentPrimary(lock) ? 'rolledBack' : 'undetermined';
      this.#outcomes.set(transactionKey(lock.id), revision > 0 ? 'committed' : uncommitted);
      settlements.push({ id: lock.id, key: machine.shardKeys.userKey(key), revision });
    }
    // The source of a prepared merge accepts no writes, so a state machine without the merge applies them.
    const { replicaId, applied, locks } = machine;
    const state = new ShardState(machine.state.rows(), locks);
    const shard = { ...machine.shard, merge: undefined };
    const writable = new ShardStateMachine(store.host, { replicaId, applied, state, shard, phase: 'normal' });
    const entry = { ...applied, type: EntryType.EntryNormal, data: emptyBytes };
    for (let at = 0; at < settlements.length; at += resolutionsPerStep) {
      const bytes = encodeSettleStep(settlements.slice(at, at + resolutionsPerStep));
      await store.apply(writable, entry, { commands: [{ kind: 'write', bytes }], stamp: noStamp });
    }
  }

  #hasCurrentPrimary({ primaryKey }: Lock): boolean {
    const key = this.#replicas[0]?.machine.shardKeys.engineKey(Buffer.from(primaryKey)) ?? emptyBytes;
    const primary = this.#findPreferred(key);
    return primary?.lag === null && primary.corruption === null;
  }

  #findPreferred(key: Buffer): ReplayedReplica | undefined {
    return this.#replicas.find(({ machine }) => machine.shardKeys.contains(key));
  }
}

/** LockTable.all() yields a commit record as a lock without a primary key. */
function isCommitRecord({ primaryKey }: Lock): boolean {
  return primaryKey.length === 0;
}

function transactionKey(id: TransactionId | undefined): string {
  return `${id?.sessionId ?? 0}/${id?.number ?? 0}`;
}

function encodeSettleStep(settlements: Settlement[]): Buffer {
  const step = TransactionStep.fromPartial({ step: { $case: 'settle', value: { settlements } } });
  const transaction = Buffer.from(TransactionStep.encode(step).finish());
  const session = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [] };
  return encodeWriteCommand({ ...session, mutations: [], transaction });
}
