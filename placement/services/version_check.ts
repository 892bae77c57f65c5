import { findVersionLack } from '../../src/model/cluster_version.js';
import type { ClusterState } from '../state/cluster_state.js';
import { rejectPrecondition } from '../typed_failure.js';

/** @throws TypedFailure if the active cluster version is too low for a feature */
export function requireClusterVersion({ clusterVersion }: ClusterState, version: number, feature: string): void {
  const message = findVersionLack(clusterVersion, version, feature);
  if (message !== null) rejectPrecondition('VERSION_TOO_LOW', message);
}
