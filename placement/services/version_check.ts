import type { ClusterState } from '../state/cluster_state.js';
import { rejectPrecondition } from '../typed_failure.js';

/** @throws TypedFailure if the active cluster version is too low for a feature */
export function requireClusterVersion({ clusterVersion }: ClusterState, version: number, feature: string): void {
  if (clusterVersion.active >= version) return;
  const problem = `${feature} needs cluster version ${version}, but the cluster has version ${clusterVersion.active}`;
  rejectPrecondition('VERSION_TOO_LOW', `${problem}: upgrade all servers, and see \`skerry cluster version\``);
}
