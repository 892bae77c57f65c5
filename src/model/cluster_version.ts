/**
 * The cluster version decides which log commands, row formats and snapshot formats are in use. A server must
 * not write anything that another server of its cluster could misread, so every new format belongs to a
 * version and is used only once that version is active.
 *
 *  13  release 0.7.0; src/migration applies the entries of earlier versions
 *  14  no server of release 0.7.0 or earlier is left; expiries reach the change log; idempotency records per key;
 *      guards of collections
 *
 * Placement raises the version in two steps (placement/leader/version_upgrade.ts). First it makes the version
 * required, and every server records that on disk in a form that older binaries refuse to open. When all
 * stores have done so, it makes the version active. No old binary can therefore read a new format, not even
 * one that restarts while placement is unreachable.
 *
 * An optional field needs no version if earlier releases skip it and it does not change how an entry is applied.
 */

export interface VersionRange {
  readonly min: number;
  readonly max: number;
}

export interface ClusterVersion {
  /** The features of this version are in use. */
  readonly active: number;
  /** Servers that do not support this version are rejected. It is never below `active`. */
  readonly required: number;
}

/** The cluster versions at which this binary serves. */
export const supportedVersions: VersionRange = Object.freeze({ min: 13, max: 14 });

/** The versions of the data that it opens. It upgrades an older cluster before it serves (src/migration/upgrade). */
export const readableVersions: VersionRange = Object.freeze({ min: 1, max: supportedVersions.max });

/** The first version with ExpireEntriesCommand. */
export const loggedExpiryVersion = 14;

/** The first version in which a write needs no idempotency record in another shard. */
export const recordPerKeyVersion = 14;

/** The first version with CollectionGuard. */
export const collectionGuardVersion = 14;

/** The version of stored data that names none. */
export const initialClusterVersion: ClusterVersion = Object.freeze({ active: 1, required: 1 });

/** What a server supports at most if it reports no range. */
export const unreportedVersions: VersionRange = Object.freeze({ min: 1, max: 1 });

/** While this key exists in the metadata table, a rolling upgrade does not raise the cluster version. */
export const versionHoldKey = 'skerry/cluster-version/hold';

/** Returns why a server cannot be part of the cluster, or null if it can. */
export function versionConflict(server: string, supported: VersionRange, cluster: ClusterVersion): string | null {
  const supports = `${server} supports ${describeVersionRange(supported)}`;
  if (supported.max < cluster.required) {
    return `${supports}, but the cluster has version ${cluster.required}: upgrade ${server}`;
  }
  if (supported.min > cluster.active) {
    const remedy = 'stop all its servers, and then start them with this release (docs/upgrading.md)';
    return `${supports}, but the cluster has version ${cluster.active}: ${remedy}`;
  }
  return null;
}

export function describeVersionRange({ min, max }: VersionRange): string {
  return min === max ? `cluster version ${min}` : `cluster versions ${min} to ${max}`;
}
