/**
 * The wire version of a batch stream, which decides the format of read results.
 *
 *   1   Results carry bare values. Release 45cd09f.
 *   2   Results carry rows: tag, revision and expiry, then the value. Release 4643a14e and later.
 *
 * A client announces the highest version that it reads, and the store replies with the version that it uses.
 *
 * The clients of both releases announce nothing, and they send identical bytes to a store. They differ only
 * in how they connect to placement (src/transport/port/version1_client.ts). Placement therefore gives a
 * version 1 client an alias of the cluster id, and that client repeats the alias in every request.
 */

export const valuesWireVersion = 1;
export const rowsWireVersion = 2;

/** The highest version that this release supports. Its client reads no other. */
export const currentWireVersion = rowsWireVersion;

/** Cluster ids are below 2^52, so an alias is a safe integer and never another cluster's id. */
const aliasOffset = 2 ** 52;

/** The cluster id that placement reports to a version 1 client. */
export function version1Alias(clusterId: number): number {
  return clusterId + aliasOffset;
}

export function isVersion1Alias(clusterId: number): boolean {
  return clusterId > aliasOffset;
}

/** The real id of the cluster that a request names by its id or by its alias. */
export function resolveClusterId(clusterId: number): number {
  return isVersion1Alias(clusterId) ? clusterId - aliasOffset : clusterId;
}

/** The version that a store uses on a stream. `announced` is 0 if the first frame names no version. */
export function negotiateWireVersion(announced: number, clusterId: number): number {
  if (announced !== 0) return Math.min(announced, currentWireVersion);
  return isVersion1Alias(clusterId) ? valuesWireVersion : rowsWireVersion;
}
