/** Enum values copied from kv.proto. The generated module imports gRPC, which the router must not depend on. */
export const consistencyLinearizable = 1;
export const consistencyFollower = 2;
export const consistencyStale = 3;
