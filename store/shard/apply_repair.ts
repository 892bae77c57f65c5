import { must } from '../../src/base/assert.js';
import type { Row } from '../../src/storage/engine.js';
import type { RepairTimeCommand } from '../../src/gen/skerry/v1/kv.js';
import type { ApplyContext } from '../../src/consensus/host/host.js';
import type { Command } from '../../src/net/wire/entry_codec.js';
import { decodeRow, encodeRowHeader } from '../../src/net/wire/row_codec.js';
import { RevisionWriter, type WriteTarget } from './apply_write.js';
import { decodeAdmin } from './own_proposals.js';

export function isRepair({ kind, bytes }: Command): boolean {
  return kind === 'admin' && decodeAdmin(bytes).$case === 'repairTime';
}

/**
 * Returns the time repair among the commands of the next entry, if it has an effect. It has none while a
 * transaction holds locks, because those depend on which entries were alive when they were taken.
 */
export function findRepair(shard: WriteTarget, commands: readonly Command[]): RepairTimeCommand | null {
  for (const { kind, bytes } of commands) {
    const command = kind === 'admin' ? decodeAdmin(bytes) : undefined;
    if (command?.$case !== 'repairTime') continue;
    const { timeMs, timeEpoch } = command.value;
    const { clock } = shard.state;
    const isAhead = timeEpoch === clock.epoch && timeMs > 0 && timeMs < clock.timeMs;
    return isAhead && !shard.isMerging && !shard.state.locks.hasLocks ? command.value : null;
  }
  return null;
}

/** Sets the time back. `rows` were written under the wrong time, and keep their remaining TTL. */
export function applyRepair(shard: WriteTarget, timeMs: number, rows: readonly Row[] | null, ctx: ApplyContext): void {
  const { clock } = shard.state;
  const aheadMs = clock.timeMs - timeMs;
  clock.setBack(timeMs);
  const writer = new RevisionWriter(shard.changes, clock.revision, ctx);
  for (const row of must(rows, 'a replica is prepared before it applies a repair')) {
    const { tag, revision, expiresAtMs, value } = decodeRow(row.value);
    writer.put(row.key, value, encodeRowHeader(tag, revision, expiresAtMs - aheadMs));
  }
}
