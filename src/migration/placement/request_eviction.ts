import type { RequestTable } from '../../../placement/state/tables/request_table.js';

/* Below version 13, the table kept a number of results, whatever their age and their users. */

export const requestRecordsMax = 4_096;
export const requestRecordBytesMax: number = 8 * 1024 * 1024;

export function evictRequests(requests: RequestTable, changed: Set<number>): void {
  const records = [...requests.all()];
  let bytes = records.reduce((sum, { response }) => sum + response.length, 0);
  for (const [at, oldest] of records.entries()) {
    const fits = records.length - at <= requestRecordsMax && bytes <= requestRecordBytesMax;
    // The newest row always remains, because it stores the counter.
    if (fits || oldest.sequence === requests.lastSequence) break;
    requests.remove(oldest, changed);
    bytes -= oldest.response.length;
  }
}
