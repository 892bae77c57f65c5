import { decodeKeyList, OpKind, type WireOp } from '../../../src/net/wire/kv_codec.js';
import { authorizeReads } from '../../access/key_authorization.js';
import type { ShardStateMachine } from '../../shard/shard_state_machine.js';
import type { ShardGroup } from '../../shard/write_outcome.js';
import { checkKeys } from '../kv_checks.js';
import type { KvReads } from '../kv_reads.js';
import type { ShardOperation } from '../shard_operation.js';
import type { OpDemand } from '../wrong_replica.js';

interface KeyRead {
  readonly userKeys: readonly Buffer[];
  /** Set by validate(), so that an unauthorized request costs no encoding. */
  engineKeys: readonly Buffer[];
}

export interface KeyReadOperation extends ShardOperation<KeyRead> {
  decode(op: Pick<WireOp, 'kind' | 'body'>): KeyRead;
  /** Returns the row of the first key from memory, or undefined if the read would have to wait. */
  readNow(
    read: KeyRead,
    op: OpDemand,
    machine: ShardStateMachine,
    group: ShardGroup,
    isAhead: boolean,
  ): Buffer | null | undefined;
}

const noKeys: readonly Buffer[] = [];

/** Reads single keys: get, exists and batchGet. */
export function keyReadOperation(reads: KvReads): KeyReadOperation {
  return {
    isLeaderOnly: false,
    forwardedFor: 'everyone',
    decode: ({ kind, body }) => ({
      userKeys: kind === OpKind.batchGet ? decodeKeyList(body) : [body],
      engineKeys: noKeys,
    }),
    authorize: ({ userKeys }, { shard }, permissions) => authorizeReads(permissions, shard, userKeys),
    validate(read, { shard, shardKeys }) {
      const engineKeys = checkKeys(shard, shardKeys, read.userKeys);
      if (!Array.isArray(engineKeys)) return engineKeys;
      read.engineKeys = engineKeys;
      return null;
    },
    cost: ({ userKeys }) => Math.max(1, userKeys.length),
    serveNow: ({ userKeys, engineKeys }, op, machine, group, caller) =>
      reads.serveFromCache(op, machine, group, userKeys, engineKeys, caller),
    readNow: ({ engineKeys }, op, machine, group, isAhead) =>
      reads.cachedRows(op, machine, group, engineKeys, isAhead)?.[0],
    run: ({ userKeys, engineKeys }, call) => reads.read(call, userKeys, engineKeys),
  };
}
