/** Enum values copied from kv.proto. The generated module imports gRPC, which the router must not depend on. */
export const consistencyLinearizable = 1;
export const consistencyFollower = 2;
export const consistencyStale = 3;

/** Whether a read is stale or has a staleness bound. Its replicas then answer independently of each other. */
export function acceptsOldData(read: {
  readonly consistency: number;
  readonly maxStalenessMs?: number | undefined;
}): boolean {
  return read.consistency === consistencyStale || read.maxStalenessMs !== undefined;
}
