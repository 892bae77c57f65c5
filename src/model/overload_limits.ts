/**
 * The limits in ServerIsBusy errors that indicate overload. Other limits indicate a transient state, such as
 * a merge, a leader transfer or a shutdown. Clients limit their retries after overload
 * (src/client/core/load/overload_budget.ts).
 */
const overloadLimits = [
  'stream_in_flight',
  'shard_in_flight',
  'store_in_flight',
  'write_delay',
  'expiry_backlog',
  'engine_write_backlog',
  'shard_proposals',
] as const;

export type OverloadLimit = (typeof overloadLimits)[number];

export function isOverloadLimit(limit: string): boolean {
  return overloadLimits.some((one) => one === limit);
}
