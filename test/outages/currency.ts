import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/base/assert.js';
import { nodeRuntime } from '../../src/base/node_runtime.js';
import type { AdminClient, RoutedShard } from '../../src/client/index.js';
import { Consistency, KvService, RequestHeader } from '../../src/gen/skerry/v1/kv.js';
import { keyAfter } from '../../src/model/encoded_key.js';
import type { RpcChannel } from '../../src/net/rpc/channel.js';
import { dialGrpc } from '../../src/net/rpc/grpc_channel.js';
import type { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { shardsOf, storesOf } from '../cluster/support.js';
import { nowMs } from './clock.js';

const pollMs = 200;
/** A store is current if it is at most this far behind in all of its shards at once. */
const lagMsMax = 500;
/** Several times what the longest outage needs. */
const catchUpMsMax = 180_000;

/** Waits until a server has applied everything. @throws Error that says what it lacks, if it takes too long */
export async function waitUntilCurrent(admin: AdminClient, server: ServerProcess): Promise<void> {
  const deadlineMs = nowMs() + catchUpMsMax;
  const { storeId, memberId } = server.ready;
  const channel = dialGrpc(nodeRuntime())(server.address);
  try {
    for (;;) {
      const lag = await (storeId === undefined
        ? findMemberLag(admin, memberId)
        : findStoreLag(admin, channel, storeId));
      if (lag === null) return;
      if (nowMs() > deadlineMs) throw new Error(`${server.name} is not current after ${catchUpMsMax} ms: ${lag}`);
      await sleep(pollMs);
    }
  } finally {
    channel.close();
  }
}

async function findMemberLag(admin: AdminClient, memberId: number | undefined): Promise<string | null> {
  const member = (await admin.listMembers()).find((one) => one.memberId === memberId);
  return member?.reachable === true && member.lag === 0 ? null : JSON.stringify(member ?? 'it is not a member');
}

/** A follower read ends only when the replica has applied all that was committed at its start. */
async function findStoreLag(admin: AdminClient, channel: RpcChannel, storeId: number): Promise<string | null> {
  const read = ({ shardId, startKey }: RoutedShard): Promise<string | null> => {
    const { clusterId } = admin;
    const header = RequestHeader.create({ clusterId, shardId, consistency: Consistency.FOLLOWER, timeoutMs: lagMsMax });
    return channel.unary(KvService.exists, { header, key: keyAfter(startKey) }, { timeoutMs: lagMsMax }).then(
      ({ error }) => (error === undefined ? null : `shard ${shardId}: ${error.message}`),
      (error: unknown) => `shard ${shardId}: ${String(error)}`,
    );
  };
  const shards = (await shardsOf(admin, '')).filter((shard) => storesOf(shard).includes(storeId));
  if (shards.length === 0) return 'it has no replicas';
  const lags = await Promise.all(shards.map(({ route }) => read(must(route?.shard, 'a shard'))));
  return lags.find((lag) => lag !== null) ?? null;
}
