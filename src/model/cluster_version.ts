/**
 * The cluster version decides which log commands, row formats and snapshot formats are in use. A server must
 * not write anything that another server of its cluster could misread, so every new format belongs to a
 * version and is used only once that version is active.
 *
 *  13  release 0.7.0; src/migration applies the entries of earlier versions
 *  14  no server of release 0.7.0 or earlier is left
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

/** The first version with range locks and large transactions. */
export const interactiveTransactionVersion = 3;

/** The first version with Redis databases other than 0, the rank index of sorted sets and consumer groups. */
export const redisLayoutVersion = 3;

/** The first version with leader fallbacks, stores that never lead, and nested spread. */
export const leaderPolicyVersion = 6;

/** The first version with policies for ranges, and with replica overrides instead of shard targets. */
export const rangePolicyVersion = 10;

/** The first version in which the writes of a run can have different keys. */
export const chainedRunVersion = 11;

/** The first version in which no decision depends on a list of merges (shard_lifecycle.ts). */
export const lifecycleVersion = 12;

/** Policies can give numbers of voters per location, and exclude values of labels. */
export const slotRulesVersion = 12;

/** Every placement member serves the edits of single ranges, and checks a policy's expected revision. */
export const policyEditVersion = 12;

/** The first version in which placement records the results of administrative requests by their ids. */
export const adminRequestVersion = 12;

/** The first version in which one log command can start the drains of several stores. */
export const groupDrainVersion = 13;

/** The first version in which the shards apply each write of a group commit at a revision of its own. */
export const memberRevisionVersion = 13;

/** The first version in which a drop of a keyspace can name its id. Earlier leaders would ignore the id. */
export const conditionalDropVersion = 13;

/** The first version in which all stores accept a write run that checks keys which it does not change. */
export const checkingRunVersion = 13;

/** The first version in which all gateways know `idempotency_per_key`. */
export const idempotencyPerKeyVersion = 13;

/** The first version in which a watch can have a list of keys. Earlier stores would ignore the list. */
export const watchedKeysVersion = 13;

/** The first version in which all stores check the grants for a range deletion from the start of the whole range. */
export const rangeStartVersion = 13;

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

/** Returns why a feature that needs `version` cannot be used yet, or null if it can. */
export function findVersionLack({ active }: ClusterVersion, version: number, feature: string): string | null {
  if (active >= version) return null;
  const problem = `${feature} needs cluster version ${version}, but the cluster has version ${active}`;
  return `${problem}: upgrade all servers, and see \`skerry cluster version\``;
}

export function describeVersionRange({ min, max }: VersionRange): string {
  return min === max ? `cluster version ${min}` : `cluster versions ${min} to ${max}`;
}
