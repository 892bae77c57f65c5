import { decodeRemnantState, readRemnants, remnantRows, subtract } from '../../../store/replicas/remnants.js';
import { initialPosition } from '../../model/initial_position.js';
import { ShardState } from '../../../store/shard/shard_state.js';
import { ShardStateMachine } from '../../../store/shard/shard_state_machine.js';
import { errorMessage } from '../../base/thrown.js';
import type { RemnantRecord } from '../../gen/skerry/v1/kv.js';
import type { Shard } from '../../gen/skerry/v1/meta.js';
import { keyedRanges } from '../../storage/keys.js';
import type { ReplayedReplica } from './replay_shards.js';
import { emptyLog } from './stopped_log.js';
import type { StoppedStore } from './stopped_store.js';

/**
 * Returns the remnants of a store (store/replicas/remnants.ts) as replicas without a log. They have no part in the
 * replay, and are never complete, because their keys may have been written elsewhere since.
 */
export async function loadRemnants(store: StoppedStore, warn: (text: string) => void): Promise<ReplayedReplica[]> {
  const occupied = store.replicas().map(({ machine }) => machine.shard);
  const remnants: ReplayedReplica[] = [];
  try {
    for await (const record of readRemnants(store.engine)) {
      // A damaged engine can bring a deleted record back, although a replica has overwritten its rows.
      const parts = occupied
        .filter(({ keyspaceId }) => keyspaceId === record.shard.keyspaceId)
        .reduce((rest, shard) => rest.flatMap((part) => subtract(part, shard)), [record.shard]);
      for (const part of parts) remnants.push(await loadRemnant(store, record, part));
    }
  } catch (error) {
    warn(`${store.source.path}: its list of remnants cannot be read: ${errorMessage(error)}`);
  }
  return remnants;
}

async function loadRemnant(store: StoppedStore, record: RemnantRecord, shard: Shard): Promise<ReplayedReplica> {
  const { replicaId, appliedIndex: index, appliedTerm: term } = record;
  // A position that may be in the log of another shard must not win against a replica.
  const applied = record.hasOwnPosition === true ? { index, term } : initialPosition;
  const toReplica = (state: ShardState, corruption: string | null): ReplayedReplica => ({
    store,
    machine: new ShardStateMachine(store.host, { replicaId, shard, applied, state, phase: 'normal' }),
    log: emptyLog(applied, false),
    corruption,
    blocker: null,
    lag: 'it is a remnant, which lacks the writes since its store gave up these keys',
    isRemnant: true,
  });
  try {
    if (store.hasLost([...keyedRanges(shard.keyspaceId, shard.startKey, shard.endKey), remnantRows]))
      throw new Error('the engine has lost some of its rows');
    return toReplica(new ShardState(decodeRemnantState(record), await store.loadLocks(shard)), null);
  } catch (error) {
    return toReplica(new ShardState(), `it is a remnant, and ${errorMessage(error)}`);
  }
}
