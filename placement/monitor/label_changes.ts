import type { HealthWarning } from '../../src/gen/skerry/v1/admin.js';
import { machineLabelKey } from '../../src/model/store_labels.js';
import { listedIssuesMax } from '../limits.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { StoreRecord } from '../state/state_records.js';
import type { EventLog } from './event_log.js';

/** A change may be deliberate, so its warning ends after this many milliseconds. */
const warningMs = 60 * 60_000;
const eventPattern = /^store (\d+) has changed its labels: (.*)$/s;

interface LabelLoss {
  readonly timeMs: number;
  readonly text: string;
  readonly removed: readonly string[];
}

/** Returns the text of the event, or null if the labels are the same. */
export function describeLabelChange(before: StoreRecord, after: StoreRecord): string | null {
  const [old, current] = [listLabels(before), listLabels(after)];
  const changes = [
    ...old.filter((label) => !current.includes(label)).map((label) => `removed ${label}`),
    ...current.filter((label) => !old.includes(label)).map((label) => `added ${label}`),
  ];
  return changes.length === 0 ? null : `store ${after.storeId} has changed its labels: ${changes.join(', ')}`;
}

/** A store sets its machine label itself, and a pod changes its machine routinely. */
function listLabels({ labels }: StoreRecord): string[] {
  return labels.filter(({ key }) => key !== machineLabelKey).map(({ key, value }) => `${key}=${value}`);
}

/**
 * Warns of the stores that have recently lost a label and not got it back, because policies then move their
 * replicas away. The warnings are derived from the event log, so they outlast a failover.
 */
export function findLabelWarnings(log: EventLog, state: ClusterState, wallMs: number): HealthWarning[] {
  const losses = new Map<number, LabelLoss>();
  for (const { text, timeMs } of log.list({ kind: 'store', sinceMs: wallMs - 2 * warningMs }).events) {
    const [, id, list] = eventPattern.exec(text) ?? [];
    if (list === undefined) continue;
    const changes = list.split(', ');
    const removed = changes.flatMap((change) => /^removed (.*)/s.exec(change)?.[1] ?? []);
    const isUndone = losses.get(Number(id))?.removed.every((label) => changes.includes(`added ${label}`)) ?? false;
    if (isUndone) losses.delete(Number(id));
    else if (removed.length > 0) losses.set(Number(id), { timeMs, text, removed });
  }
  return [...losses]
    .filter(([storeId, { timeMs }]) => wallMs - timeMs < warningMs && !state.wasRemoved(storeId))
    .slice(0, listedIssuesMax)
    .map(([storeId, { text }]) => ({
      problem: `${text}; policies may move its replicas, so restart it with its former labels if that was a mistake`,
      command: `skerry events --store ${storeId}`,
    }));
}
