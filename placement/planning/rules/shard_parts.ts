import { toHexSpan, toKeySpan } from '../../state/hex_spans.js';
import type { ShardRecord } from '../../state/state_records.js';
import type { ClusterView } from '../../view/cluster_view.js';

/**
 * Yields the shard as it will be once it is split at all boundaries of ranges and overrides, in key order. Each part
 * keeps the shard's id, and with it the leader and the whole size: placement cannot know how a split divides the data.
 */
export function* listFutureParts(view: ClusterView, shard: ShardRecord): Iterable<ShardRecord> {
  const pending = [shard];
  for (let part = pending.pop(); part !== undefined; part = pending.pop()) {
    const { boundary } = view.policyOf(part);
    if (boundary === undefined) {
      yield part;
      continue;
    }
    const { start, end } = toHexSpan(part);
    pending.push(
      { ...part, ...toKeySpan({ start: boundary, end }) },
      { ...part, ...toKeySpan({ start, end: boundary }) },
    );
  }
}
