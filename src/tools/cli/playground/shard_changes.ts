import { setTimeout as sleep } from 'node:timers/promises';
import { type AdminClient, SkerryError, type OperatorInfo } from '../../../client/index.js';
import { CommandError, exitCodes } from '../command_errors.js';
import type { ShardView } from '../commands/shard_view.js';
import { write } from '../output.js';
import { changeAttemptsMax, changeRetryMs } from './limits.js';
import { countryPrefixes } from './sample_cities.js';
import { readShards } from './shard_table.js';

/** The changes that the tour makes to shards. Each prints the command that does the same. */

interface Change {
  readonly command: string;
  readonly run: () => Promise<OperatorInfo>;
}

export interface Move {
  readonly shardId: number;
  readonly fromStoreId: number;
  readonly toStoreId: number;
}

/** Makes the change that `plan` returns for the first shard that placement is not changing itself. */
async function changeOneShard<Planned extends Change>(
  admin: AdminClient,
  plan: (shard: ShardView) => Planned | null,
): Promise<Planned> {
  let obstacle = 'no shard is ready for it';
  for (let attempt = 0; attempt < changeAttemptsMax; attempt++) {
    for (const shard of await readShards(admin)) {
      const change = shard.operator === null && shard.leaderStoreId !== 0 ? plan(shard) : null;
      if (change === null) continue;
      try {
        const { state, reason } = await change.run();
        obstacle = reason;
        if (state !== 'success') continue;
        await write(`  ${change.command}\n`);
        return change;
      } catch (error) {
        const isTaken = error instanceof SkerryError && ['FAILED_PRECONDITION', 'ALREADY_EXISTS'].includes(error.code);
        if (!isTaken) throw error;
        obstacle = error.message;
      }
    }
    await sleep(changeRetryMs);
  }
  throw new CommandError(exitCodes.failure, `the tour could not make this change: ${obstacle}`);
}

/** Splits a shard between two countries if it has several, and otherwise near its middle. */
export async function splitShard(admin: AdminClient): Promise<void> {
  await changeOneShard(admin, ({ shardId, partitioning, startKey, endKey }) => {
    const inside = countryPrefixes.slice(1).filter((prefix) => {
      const key = Buffer.from(prefix).toString('hex');
      return partitioning !== 'hash' && key > startKey && (endKey === '' || key < endKey);
    });
    const at = inside[Math.floor((inside.length - 1) / 2)];
    return {
      command: `skerry shard split ${shardId}${at === undefined ? '' : ` --at ${at}`}`,
      run: () => admin.splitShard({ shardId, splitKey: Buffer.from(at ?? ''), wait: true }),
    };
  });
}

export function formatMove({ shardId, fromStoreId, toStoreId }: Move): string {
  return `skerry shard move-replica ${shardId} --from ${fromStoreId} --to ${toStoreId}`;
}

/** Moves a replica to a store, and makes it the leader of its shard. */
export async function moveReplicaTo(admin: AdminClient, toStoreId: number): Promise<Move> {
  const { move } = await changeOneShard(admin, ({ shardId, replicas, leaderStoreId }) => {
    const storeIds = replicas.map(({ storeId }) => storeId);
    if (storeIds.includes(toStoreId)) return null;
    const move = { shardId, fromStoreId: storeIds.find((id) => id !== leaderStoreId) ?? leaderStoreId, toStoreId };
    return { move, command: formatMove(move), run: () => admin.moveReplica({ ...move, wait: true }) };
  });
  const { shardId } = move;
  if ((await admin.getShard(shardId)).route?.leaderStoreId === toStoreId) return move;
  const transfer: Change = {
    command: `skerry shard transfer-leader ${shardId} --store ${toStoreId}`,
    run: () => admin.transferLeader({ shardId, storeId: toStoreId, wait: true }),
  };
  await changeOneShard(admin, (shard) => (shard.shardId === shardId ? transfer : null));
  return move;
}
