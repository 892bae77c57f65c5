import { invalidArgument } from '../../../src/model/wire_errors.js';
import { asBuffer } from '../../../src/net/wire/generated_messages.js';
import { type CopyOp, decodeCopyOp, decodeScanOp, type ScanOp } from '../../../src/net/wire/kv_codec.js';
import { authorizeReads, authorizeScan } from '../../access/key_authorization.js';
import { getEpoch } from '../../shard/descriptor.js';
import type { Watches } from '../../watches/watches.js';
import { checkKeys, checkSpan } from '../kv_checks.js';
import type { KvReads } from '../kv_reads.js';
import { readMark } from '../range_marks.js';
import type { ShardOperation } from '../shard_operation.js';
import type { ReadBatcher } from '../read_batcher.js';

/** The checks of every operation that reads one span of keys. */
const spanChecks: Pick<ShardOperation<ScanOp | CopyOp>, 'authorize' | 'validate'> = {
  authorize: (span, { shard }, permissions) => authorizeScan(permissions, shard, span),
  validate: checkSpan,
};

export function scanOperation(reads: KvReads): ShardOperation<ScanOp> {
  return {
    ...spanChecks,
    isLeaderOnly: false,
    forwardedFor: 'everyone',
    decode({ body }) {
      const scan = decodeScanOp(body);
      // This rejects a malformed mark.
      readMark(scan);
      return scan;
    },
    // The check of a mark tells whether its keys have changed.
    authorize(scan, { shard }, permissions) {
      const { startKey, endKey } = readMark(scan) ?? scan;
      const marked = { startKey: asBuffer(startKey), endKey: asBuffer(endKey), prefix: scan.prefix };
      return (
        authorizeScan(permissions, shard, scan) ??
        (scan.mark === undefined ? null : authorizeScan(permissions, shard, marked))
      );
    },
    cost: () => 1,
    run: (scan, call) => reads.scan(call, scan),
  };
}

/** Reads a page of a shard for a backup. */
export function copyOperation(reads: KvReads): ShardOperation<CopyOp> {
  return {
    ...spanChecks,
    isLeaderOnly: true,
    forwardedFor: 'everyone',
    decode: ({ body }) => decodeCopyOp(body),
    cost: () => 0,
    run: (copy, call) => reads.copy(call, copy),
  };
}

export function watchOperation(watches: Watches, batcher: ReadBatcher): ShardOperation<ScanOp> {
  return {
    isLeaderOnly: true,
    // A forwarded operation has only one response.
    forwardedFor: 'nobody',
    precheck: (_op, caller) =>
      caller.watches === undefined ? invalidArgument('op', 'NEEDS_STREAM', 'a watch needs a batch stream') : null,
    decode: ({ body }) => decodeScanOp(body),
    authorize(scan, { shard }, permissions) {
      const { watchedKeys = [] } = scan;
      if (watchedKeys.length === 0) return authorizeScan(permissions, shard, scan);
      return authorizeReads(permissions, shard, watchedKeys);
    },
    validate(scan, { shard, shardKeys }) {
      const engineKeys = checkKeys(shard, shardKeys, scan.watchedKeys ?? []);
      return Array.isArray(engineKeys) ? checkSpan(scan) : engineKeys;
    },
    cost: () => 0,
    run(scan, call, permissions) {
      const { version } = getEpoch(call.machine.shard);
      // The read index covers every change that other stores have delivered to watchers of this range.
      batcher.add({ call, engineKeys: [], finish: () => watches.begin(call, version, permissions, scan) });
    },
  };
}
