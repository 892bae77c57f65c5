import { rankings, selectHighest } from '../../src/model/request_counts.js';
import { formatKey } from '../../src/model/text_form/keys.js';
import type { Finding } from '../../src/model/dashboard_responses.js';
import {
  contendedConflictsPerS,
  contendedWaitMsPerS,
  hotKeyRequestsPerS,
  hotKeyShare,
  keyFindingsMax,
  laggingLoopMs,
  slowDiskSyncMs,
} from '../limits.js';
import type { ScopedLoad, StoreSummary } from '../view/activity/recent_activity.js';
import { revealKey } from '../calls/key_visibility.js';
import type { LeaderContext } from '../calls/unary.js';

type FindingContext = Pick<LeaderContext, 'work' | 'caller'>;

/** Finds the likely causes of slow requests in the recent activity. */
export function findSlowCauses(context: FindingContext): Finding[] {
  const { view, activity } = context.work.monitor;
  const found: Finding[] = [];
  let requestsPerS = 0;
  for (const { storeId } of view.state.stores.all()) {
    const summary = activity.summarize(storeId);
    if (summary === null) continue;
    requestsPerS += rankings.requests(summary.perSecond);
    found.push(...describeStore(summary).map((text) => ({ text: `store ${storeId} ${text}`, storeId, shardId: 0 })));
  }
  const keys = activity.combine('keys');
  const add = (key: ScopedLoad, text: string): void =>
    void found.push({ text: `${nameKey(context, key)} ${text}`, storeId: 0, shardId: key.shardId });
  for (const key of selectHighest(keys, keyFindingsMax, ({ perSecond }) => rankings.requests(perSecond))) {
    const perS = rankings.requests(key.perSecond);
    const share = Math.min(1, perS / requestsPerS);
    if (perS < hotKeyRequestsPerS || share < hotKeyShare) continue;
    add(key, `is hot: it gets ${round(100 * share)}% of all requests, ${round(perS)} per second`);
  }
  for (const key of selectHighest(keys.filter(isContended), keyFindingsMax, contention)) {
    const { lockWaits, conflicts } = key.perSecond;
    add(key, `is contended: it has ${round(lockWaits)} lock waits and ${round(conflicts)} conflicts per second`);
  }
  return found;
}

function describeStore({ syncMs, lagMs }: StoreSummary): string[] {
  return [
    ...(syncMs !== null && syncMs >= slowDiskSyncMs ? [`has a slow disk: a sync takes ${round(syncMs)} ms`] : []),
    ...(lagMs >= laggingLoopMs ? [`is short of CPU: its event loop lags by up to ${round(lagMs)} ms`] : []),
  ];
}

function isContended({ perSecond }: ScopedLoad): boolean {
  return perSecond.conflicts >= contendedConflictsPerS || perSecond.lockWaitUs / 1_000 >= contendedWaitMsPerS;
}

function contention({ perSecond }: ScopedLoad): number {
  return rankings.contention(perSecond);
}

function nameKey({ work, caller }: FindingContext, load: ScopedLoad): string {
  const { key, keyHidden } = revealKey(caller, load);
  const keyspace = work.view.state.keyspaces.get(load.keyspaceId)?.name ?? '';
  return `${keyHidden ? 'a key' : `the key ${formatKey(key)}`} in keyspace ${keyspace}`;
}

function round(value: number): string {
  return Math.round(value).toLocaleString('en');
}
