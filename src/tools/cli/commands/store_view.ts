import type { StoreInfo } from '../../../client/index.js';
import { formatSize } from '../../../base/format_size.js';
import type { Column } from '../output.js';

export type StoreView = ReturnType<typeof storeView>;

export function storeView({ replicaCount, leaderCount, ...store }: StoreInfo) {
  return {
    ...store,
    labels: Object.fromEntries(store.labels.map(({ key, value }) => [key, value])),
    replicas: replicaCount,
    leaders: leaderCount,
  };
}

function describeState(store: StoreView): string {
  const state = store.state === 'draining' && store.replicas === 0 ? 'drained' : store.state;
  const slow = store.slowCause && `slow (${store.slowCause})`;
  return [state, store.unreachable && 'unreachable', store.diskFull && 'disk full', slow].filter(Boolean).join(', ');
}

const leadingColumns: readonly Column<StoreView>[] = [
  { title: 'STORE', value: (s) => s.storeId },
  { title: 'ADDRESS', value: (s) => s.address },
  { title: 'STATE', value: describeState },
  { title: 'LEADERS', value: (s) => s.leaders },
  { title: 'REPLICAS', value: (s) => s.replicas },
  { title: 'USED', value: (s) => formatSize(s.usedBytes) },
  { title: 'CAPACITY', value: (s) => formatSize(s.capacityBytes) },
];

const spaceFields = { LIVE: 'liveBytes', DEAD: 'deadBytes', PINNED: 'pinnedBytes', RESERVED: 'reservedBytes' } as const;
const spaceColumns: readonly Column<StoreView>[] = Object.entries(spaceFields).map(([title, field]) => ({
  title,
  value: ({ space }) => (space === undefined ? '-' : formatSize(space[field])),
}));

const trailingColumns: readonly Column<StoreView>[] = [
  { title: 'HEARTBEAT', value: (s) => (s.lastHeartbeatAgeMs < 0 ? '-' : `${s.lastHeartbeatAgeMs} ms ago`) },
  {
    title: 'LABELS',
    value: (s) =>
      Object.entries(s.labels)
        .map(([key, value]) => `${key}=${value}`)
        .join(','),
  },
];

export const storeColumns: readonly Column<StoreView>[] = [...leadingColumns, ...trailingColumns];
/** Only `store list` has room for the account of disk space. */
export const storeListColumns: readonly Column<StoreView>[] = [...leadingColumns, ...spaceColumns, ...trailingColumns];
