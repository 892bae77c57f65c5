import { formatSize } from '../../../base/format_size.js';
import { type Store, StoreState } from '../../../gen/skerry/v1/meta.js';
import { type Column, enumName } from '../output.js';

export type StoreView = ReturnType<typeof storeView>;

export function storeView({ replicaCount, leaderCount, ...store }: Store) {
  return {
    ...store,
    state: enumName(StoreState, store.state),
    labels: Object.fromEntries(store.labels.map(({ key, value }) => [key, value])),
    replicas: replicaCount,
    leaders: leaderCount,
  };
}

export const storeColumns: readonly Column<StoreView>[] = [
  { title: 'STORE', value: (s) => s.storeId },
  { title: 'ADDRESS', value: (s) => s.address },
  {
    title: 'STATE',
    value: (s) =>
      [s.state, s.unreachable && 'unreachable', s.diskFull && 'disk full', s.slowCause && `slow (${s.slowCause})`]
        .filter(Boolean)
        .join(', '),
  },
  { title: 'LEADERS', value: (s) => s.leaders },
  { title: 'REPLICAS', value: (s) => s.replicas },
  { title: 'USED', value: (s) => formatSize(s.usedBytes) },
  { title: 'CAPACITY', value: (s) => formatSize(s.capacityBytes) },
  { title: 'HEARTBEAT', value: (s) => (s.lastHeartbeatAgeMs < 0 ? '-' : `${s.lastHeartbeatAgeMs} ms ago`) },
  {
    title: 'LABELS',
    value: (s) =>
      Object.entries(s.labels)
        .map(([key, value]) => `${key}=${value}`)
        .join(','),
  },
];
