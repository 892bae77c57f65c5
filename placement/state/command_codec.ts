import { assert, must } from '../../src/base/assert.js';
import { retainBytes } from '../../src/base/retain_bytes.js';
import { AccessChange } from '../../src/gen/skerry/v1/access.js';
import { ReplicaRole, Shard } from '../../src/gen/skerry/v1/meta.js';
import type { PlacementCommand, ShardPlan } from './commands.js';

/**
 * The format of commands in the log:
 *
 *   version u8 ‖ header length u32 ‖ header (JSON) ‖ (part length u32 ‖ part)*
 *
 * The header is the command without its binary parts. A part is a protobuf shard, a metadata value or an
 * access change. A planned shard is encoded as a descriptor without ids.
 */
const commandVersion = 1;

/** The types that survive a JSON round trip. A command that contains bytes needs its own case below. */
type Plain<T> = T extends Uint8Array ? never : T extends object ? { [K in keyof T]: Plain<T[K]> } : T;

export function encodeCommand(command: PlacementCommand): Buffer {
  switch (command.kind) {
    case 'addShards':
      return frame({ ...command, shards: undefined }, command.shards.map(planToShard).map(encodeShard));
    case 'updateShards':
      return frame({ ...command, shards: undefined }, command.shards.map(encodeShard));
    case 'setMetadata':
      return frame({ ...command, value: undefined }, [command.value]);
    case 'changeAccess':
      return frame({ ...command, change: undefined }, [AccessChange.encode(command.change).finish()]);
    default:
      return frame(command satisfies Plain<typeof command>, []);
  }
}

/** Fails an assertion on an unknown format, which means that the log is newer or belongs to another group. */
export function decodeCommand(bytes: Buffer): PlacementCommand {
  assert(
    bytes[0] === commandVersion,
    () => `placement command of version ${bytes[0] ?? 'none'}; is this member too old?`,
  );
  const headLength = bytes.readUInt32LE(1);
  const head = JSON.parse(bytes.toString('utf8', 5, 5 + headLength)) as PlacementCommand;
  const parts: Buffer[] = [];
  for (let at = 5 + headLength; at < bytes.length;) {
    const length = bytes.readUInt32LE(at);
    parts.push(bytes.subarray(at + 4, at + 4 + length));
    at += 4 + length;
  }
  const shards = (): Shard[] => parts.map((part) => Shard.decode(part));
  if (head.kind === 'addShards') return { ...head, shards: shards().map(shardToPlan) };
  if (head.kind === 'updateShards') return { ...head, shards: shards() };
  // Copy the bytes, here and below. The tables keep them, and a view would retain the whole log entry.
  if (head.kind === 'changeAccess')
    return { ...head, change: AccessChange.decode(Buffer.from(must(parts[0], 'a change'))) };
  if (head.kind === 'setMetadata') return { ...head, value: Buffer.from(must(parts[0], 'a value')) };
  return head;
}

function encodeShard(shard: Shard): Uint8Array {
  return Shard.encode(shard).finish();
}

function frame(head: object, parts: readonly Uint8Array[]): Buffer {
  const headBytes = Buffer.from(JSON.stringify(head), 'utf8');
  const prefix = Buffer.allocUnsafe(5);
  prefix[0] = commandVersion;
  prefix.writeUInt32LE(headBytes.length, 1);
  const all: Uint8Array[] = [prefix, headBytes];
  for (const part of parts) {
    const length = Buffer.allocUnsafe(4);
    length.writeUInt32LE(part.length, 0);
    all.push(length, part);
  }
  return Buffer.concat(all);
}

function planToShard(plan: ShardPlan): Shard {
  return {
    ...Shard.create(),
    startKey: plan.startKey,
    endKey: plan.endKey,
    replicas: plan.storeIds.map((storeId) => ({ replicaId: 0, storeId, role: ReplicaRole.VOTER })),
  };
}

function shardToPlan(shard: Shard): ShardPlan {
  return {
    startKey: retainBytes(shard.startKey),
    endKey: retainBytes(shard.endKey),
    storeIds: shard.replicas.map((r) => r.storeId),
  };
}
