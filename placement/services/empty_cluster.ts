import { placementUnavailable, type TypedError } from '../../src/model/wire_errors.js';
import type { PlacementMember } from '../group/placement_member.js';
import { listedIssuesMax, storeListeningMs } from '../limits.js';
import { TypedFailure } from '../typed_failure.js';

/*
 * Members on empty disks cannot tell a first start from the loss of their data, such as a disk that is not mounted.
 * If they served their new cluster, existing keys would be "not found" and a backup of nothing would succeed. Only
 * the stores can tell: those of a new cluster have empty directories too, and the others name their cluster.
 */

/** Returns the error for clients if the cluster may be the result of lost disks, and otherwise null. */
export function findEmptyClusterError(member: PlacementMember): TypedError | null {
  const error = findForeignClusterError(member);
  if (error !== null || member.state.metaRecord.nextStoreId > 1 || member.options.joined !== null) return error;
  return unavailable(
    'no store has registered with this placement service: for a new cluster, start its stores and a majority of ' +
      'its members; otherwise check that the data directory of placement is mounted, or see skerry recover placement',
  );
}

/**
 * Returns an error while stores of another cluster call, unless this cluster has had a keyspace. To have a store is
 * not enough, because one that has lost its disk together with placement can register before the others call.
 */
function findForeignClusterError({ state, foreignStores, options }: PlacementMember): TypedError | null {
  if (state.metaRecord.nextKeyspaceId > 1 || options.joined !== null) return null;
  const calling = foreignStores.list(state.clusterId, options.runtime.nowMs(), storeListeningMs);
  if (calling.length === 0) return null;
  const addresses = calling.slice(0, listedIssuesMax).map(({ address }) => address);
  return unavailable(
    `this placement service is new, but stores of an existing cluster are calling it (${addresses.join(', ')}): ` +
      'stop it, and put its data directory back or run skerry recover placement; for a new cluster, stop those stores',
  );
}

/** Keeps a new store waiting, so that it can still join the existing cluster. @throws TypedFailure */
export function checkNotForeign(member: PlacementMember): void {
  const error = findForeignClusterError(member);
  if (error !== null) throw new TypedFailure(error);
}

function unavailable(message: string): TypedError {
  return { ...placementUnavailable(''), message };
}
