import { OpKind } from '../../../src/net/wire/kv_codec.js';
import type { HistoryService } from '../../history/history_service.js';
import type { ReadSnapshots } from '../../history/read_snapshots.js';
import type { Watches } from '../../watches/watches.js';
import type { KvReads } from '../kv_reads.js';
import type { KeyspaceOperation, ShardOperation } from '../shard_operation.js';
import type { ReadBatcher } from '../read_batcher.js';
import { type KeyReadOperation, keyReadOperation } from './key_reads.js';
import { copyOperation, scanOperation, watchOperation } from './range_reads.js';
import { writeOperation, type WriteParts } from './write.js';

/** The operation of each kind, or null if the pipeline does not serve that kind. */
export interface OperationTable extends Readonly<Record<ShardOpKind, ShardOperation | null>> {
  readonly [OpKind.get]: KeyReadOperation;
  readonly [OpKind.readSnapshot]: KeyspaceOperation;
}

type ShardOpKind = Exclude<OpKind, typeof OpKind.readSnapshot>;

interface OperationParts extends WriteParts {
  readonly reads: KvReads;
  readonly batcher: ReadBatcher;
  readonly watches: Watches;
  readonly history: HistoryService;
  readonly readSnapshots: ReadSnapshots;
}

export function buildOperationTable(parts: OperationParts): OperationTable {
  const keyRead = keyReadOperation(parts.reads);
  return {
    [OpKind.write]: writeOperation(parts),
    [OpKind.get]: keyRead,
    [OpKind.exists]: keyRead,
    [OpKind.batchGet]: keyRead,
    [OpKind.scan]: scanOperation(parts.reads),
    [OpKind.copy]: copyOperation(parts.reads),
    [OpKind.watch]: watchOperation(parts.watches, parts.batcher),
    [OpKind.history]: parts.history,
    [OpKind.readSnapshot]: parts.readSnapshots,
    // Credit for a watch is handled by its stream (batch_stream.ts).
    [OpKind.watchMore]: null,
    [OpKind.unknown]: null,
  };
}
