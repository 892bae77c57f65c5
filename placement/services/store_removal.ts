import { plural } from '../../src/base/plural.js';
import type { LeaderWork } from '../leader/leader_work.js';
import { rejectPrecondition } from '../typed_failure.js';

/** Rejects the removal of a store that is connected or still being drained, and names the next steps. */
export function checkStoreRemoval({ view: { state }, sessions }: LeaderWork, storeId: number): void {
  const replicas = state.shards.idsOn(storeId).size;
  const isDraining = state.stores.get(storeId)?.state === 'draining';
  const isConnected = sessions.has(storeId);
  const drain = `skerry store drain ${storeId}`;
  if (isDraining && replicas > 0) {
    const problem = `store ${storeId} is being drained, and has ${plural(replicas, 'replica')} left`;
    const remedy = `wait for that (${drain} --wait)${isConnected ? ', then stop it' : ''}`;
    rejectPrecondition(isConnected ? 'STORE_CONNECTED' : 'STORE_NOT_EMPTY', `${problem}: ${remedy}`);
  }
  if (!isConnected) return;
  const advice = isDraining
    ? 'is drained, but still connected: stop it, then remove it'
    : `is connected: drain it (${drain}), then stop it`;
  rejectPrecondition('STORE_CONNECTED', `store ${storeId} ${advice}`);
}
