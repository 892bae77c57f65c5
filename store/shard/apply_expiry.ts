import type { ApplyContext } from '../../src/consensus/host/host.js';
import type { ExpireEntriesCommand } from '../../src/gen/skerry/v1/kv.js';
import { MirrorRole } from '../../src/gen/skerry/v1/mirror.js';
import { asBuffer } from '../../src/net/wire/generated_messages.js';
import { isExpired } from '../../src/net/wire/row_codec.js';
import { ttlIndexKey } from '../../src/storage/keys.js';
import { mayRemoveExpired } from '../transactions/visibility.js';
import type { ApplyRules } from './apply_rules.js';
import type { WriteTarget } from './apply_write.js';
import type { ShardKeys } from './shard_keys.js';
import type { WriteOutcome } from './write_outcome.js';

/** Returns the engine keys that applyExpiry() reads. */
export function listExpiryKeys({ entries }: ExpireEntriesCommand, keys: ShardKeys): Buffer[] {
  return entries.map(({ key }) => keys.fromEncoded(asBuffer(key)));
}

/**
 * The state of a merging shard must not change (INV-46). Neither may the log of a frozen one, because its standby
 * takes over at the last revision (INV-72).
 */
export function acceptsExpiry({ isMerging, state }: WriteTarget): boolean {
  return !isMerging && state.mirror?.record?.role !== MirrorRole.FROZEN;
}

/**
 * Removes expired entries as deletions, so that they reach the change log. It skips an entry that was written
 * or locked after the leader had read it.
 *
 * A replica may have removed a row by itself before the shard kept a log. A missing row is therefore logged
 * like an expired one (INV-50).
 */
export function applyExpiry(
  shard: WriteTarget,
  { entries }: ExpireEntriesCommand,
  rules: ApplyRules,
  ctx: ApplyContext,
): WriteOutcome {
  if (!acceptsExpiry(shard)) return { kind: 'expired', count: 0 };
  const { shardKeys, changes, state } = shard;
  rules.tick(state.clock, ctx.stamp);
  const { revision, timeUs } = state.clock;
  let count = 0;
  for (const entry of entries) {
    const key = shardKeys.fromEncoded(asBuffer(entry.key));
    if (!shardKeys.contains(key) || !mayRemoveExpired(state.locks, key)) continue;
    const row = ctx.read(key);
    if (row !== null && !isExpired(row, timeUs)) continue;
    changes.apply({ kind: 'delete', key, revision, rangesBefore: 0, expiry: row === null ? 'gone' : 'due' }, ctx.batch);
    // Most replicas have the same index row as the leader. Their sweepers delete any other.
    ctx.batch.delete(ttlIndexKey(entry.indexSecond, key));
    count++;
  }
  return { kind: 'expired', count };
}
