import type { ClusterState } from '../state/cluster_state.js';

/** Finds the keyspaces whose keys a recorded response may contain, so that a drop can erase it. */

/** Returns the keyspace that a request names, directly or by a shard or an operator. */
export function findRequestKeyspace(state: ClusterState, request: object): number | undefined {
  const { keyspace, name = keyspace, operatorId, shardId } = request as Readonly<Record<string, unknown>>;
  if (typeof name === 'string') {
    // A retried creation finds the plan of its first attempt, whose removal must not erase the response.
    const named = state.keyspaces.named(name);
    return named?.phase === 'planning' ? undefined : named?.keyspaceId;
  }
  const id = typeof operatorId === 'number' ? state.operators.get(operatorId)?.shardId : shardId;
  return typeof id === 'number' ? state.shards.get(id)?.keyspaceId : undefined;
}

/** Returns the keyspaces whose ranges a text names, as in the response to a drain (planning/rules/shard_policy.ts). */
export function findMentionedKeyspaces(state: ClusterState, response: object): number[] {
  const words = new Set(JSON.stringify(response).match(/(?<= of keyspace )[\w.-]+/g));
  // A full stop may belong to the name or to the sentence.
  const names = [...words].flatMap((word) => [word, word.replace(/\.$/, '')]);
  return names.flatMap((name) => state.keyspaces.named(name)?.keyspaceId ?? []);
}
