import type { Command } from 'commander';
import { noPhases, phasesInMs } from '../../../model/request_phases.js';
import type { SlowRequest } from '../../../gen/skerry/v1/activity.js';
import { adminCommand, wholeNumber } from '../command_context.js';
import { type Column, message, printRows, wantsJson } from '../output.js';
import { addFilterOptions, type FilterFlags, formatMs, keyCell, keyView, toFilter } from './activity_text.js';

function slowRequestView(request: SlowRequest) {
  const { timeMs, storeId, keyspace, shardId, operation, bytes, outcome, cause, phases = noPhases } = request;
  const time = new Date(timeMs).toISOString();
  return {
    time,
    storeId,
    keyspace,
    shardId,
    operation,
    ...keyView(request),
    bytes,
    outcome,
    ...phasesInMs(phases),
    cause,
  };
}

const columns: readonly Column<ReturnType<typeof slowRequestView>>[] = [
  { title: 'TIME', value: (r) => `${r.time.slice(0, 19)}Z` },
  { title: 'TOTAL', value: (r) => formatMs(r.totalMs) },
  { title: 'CAUSE', value: (r) => r.cause },
  { title: 'QUEUE', value: (r) => formatMs(r.queueMs) },
  { title: 'LOCK WAIT', value: (r) => formatMs(r.lockWaitMs) },
  { title: 'COMMIT', value: (r) => formatMs(r.commitMs) },
  { title: 'APPLY', value: (r) => formatMs(r.applyMs) },
  { title: 'ENGINE', value: (r) => formatMs(r.engineMs) },
  { title: 'STORE', value: (r) => r.storeId },
  { title: 'SHARD', value: (r) => r.shardId },
  { title: 'OPERATION', value: (r) => (r.outcome === 'ok' ? r.operation : `${r.operation} (${r.outcome})`) },
  { title: 'KEYSPACE', value: (r) => r.keyspace },
  { title: 'KEY', value: keyCell },
];

export function slowCommand(): Command {
  return addFilterOptions(adminCommand('slow'))
    .description('list recent slow requests, with the time that they spent in each phase')
    .option('--limit <count>', 'number of requests, at most 500', wholeNumber(1), 20)
    .option('--slowest', 'list the slowest requests instead of the newest')
    .run(async (admin, flags: FilterFlags & { readonly slowest?: boolean }) => {
      const { requests, thresholdMs } = await admin.listSlowRequests({
        ...(await toFilter(admin, flags)),
        slowestFirst: flags.slowest === true,
      });
      if (requests.length > 0 || wantsJson()) await printRows(requests.map(slowRequestView), columns);
      else if (thresholdMs > 0) message(`no recent request took ${thresholdMs} ms or longer`);
      else message('no store records slow requests: check that stores are running and slow_request_ms is not 0');
    });
}
