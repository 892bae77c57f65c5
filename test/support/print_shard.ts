import type { Shard } from '../../src/gen/skerry/v1/meta.js';

/** Returns a descriptor in one line, for the report of a failure. */
export function printShard({ shardId, startKey, endKey, epoch, replicas, merge }: Shard): string {
  const range = `[${Buffer.from(startKey).toString()},${Buffer.from(endKey).toString()})`;
  const members = replicas.map(({ replicaId, storeId, role }) => `${replicaId}@${storeId}/${role}`).join();
  const into = merge?.into === undefined ? '' : ` into ${merge.into.shardId}`;
  return `shard ${shardId} ${range} v${epoch?.version ?? 0} c${epoch?.confVer ?? 0} ${members}${into}`;
}
