import { redisLayoutVersion } from '../../../model/cluster_version.js';
import { RedisError } from '../protocol/reply.js';

/** Returns the error for a feature whose rows the active cluster version does not allow yet. */
export function versionTooLowError(
  feature: string,
  clusterVersion: number,
  remedy = 'upgrade all servers',
): RedisError {
  return new RedisError(
    `ERR ${feature} needs cluster version ${redisLayoutVersion}, but the cluster has version ${clusterVersion}: ` +
      `${remedy} (docs/upgrading.md)`,
  );
}

/**
 * Stores of earlier releases neither flush nor garbage-collect the rows of databases 1 to 15. SELECT itself
 * succeeds, because some clients ignore its error and would continue in database 0.
 * @throws RedisError if the cluster version does not allow writes to the database
 */
export function checkWritable(database: number, clusterVersion: number): void {
  if (database === 0 || clusterVersion >= redisLayoutVersion) return;
  throw versionTooLowError(`database ${database}`, clusterVersion, 'use database 0, or upgrade all servers');
}
