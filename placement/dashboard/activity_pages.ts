import { keyBytesMax } from '../../src/base/limits.js';
import { type Ranking, rankings } from '../../src/model/request_counts.js';
import { noPhases, phasesInMs } from '../../src/model/request_phases.js';
import type { HotKeys, KeyText, RequestFilter, SlowList } from '../../src/model/dashboard_responses.js';
import { RequestRates } from '../../src/gen/skerry/v1/activity.js';
import { hotKeysShownMax, rowsShownMax } from '../limits.js';
import { findSlowCauses } from '../reports/activity_findings.js';
import { listHottest, listSlowRequests } from '../services/activity_service.js';
import { rejectArgument } from '../typed_failure.js';
import { toKeyText } from './key_map.js';
import { type PageContext, type PageQuery, parseIdParameter } from './page_query.js';

function parseFilter(query: PageQuery): RequestFilter {
  const { keyspace = '' } = query;
  return { keyspace, storeId: parseIdParameter(query, 'store'), shardId: parseIdParameter(query, 'shard') };
}

function toShownKey({ key, keyHidden }: { readonly key: Uint8Array; readonly keyHidden: boolean }): KeyText | null {
  return keyHidden ? null : toKeyText(Buffer.from(key), keyBytesMax);
}

export function buildHotKeys(context: PageContext, query: PageQuery): HotKeys {
  const { by = 'requests' } = query;
  if (!Object.hasOwn(rankings, by)) rejectArgument('by', 'UNKNOWN', `unknown measure: ${by}`);
  const filter = parseFilter(query);
  const { keys, shards } = listHottest(context, { ...filter, limit: hotKeysShownMax }, by as Ranking);
  const noRates = RequestRates.create();
  return {
    filter,
    by,
    findings: findSlowCauses(context),
    keys: keys.map((one) => {
      return { key: toShownKey(one), keyspace: one.keyspace, shardId: one.shardId, ...(one.rates ?? noRates) };
    }),
    shards: shards.map(({ rates = noRates, ...shard }) => ({ ...shard, ...rates })),
  };
}

export function buildSlowList(context: PageContext, query: PageQuery): SlowList {
  const filter = parseFilter(query);
  const slowestFirst = query['by'] === 'slowest';
  const { requests, thresholdMs } = listSlowRequests(context, { ...filter, slowestFirst, limit: rowsShownMax });
  return {
    filter,
    slowestFirst,
    thresholdMs,
    requests: requests.map((request) => {
      const { timeMs, storeId, sequence, keyspace, shardId, operation, outcome, cause } = request;
      const details = { timeMs, storeId, sequence, keyspace, shardId, operation, outcome, cause };
      return { ...details, key: toShownKey(request), ...phasesInMs(request.phases ?? noPhases) };
    }),
  };
}
