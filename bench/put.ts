import { comparison } from './support/peers/key_value.js';

/**
 * `npm run bench -- put --clients 256 --shards 64 --value 256` measures durable puts. Three stores, one
 * placement member and this client share the machine. `clients` puts are in flight at all times, and each is
 * acknowledged once a majority has synced it.
 *
 * `--against GIT_REVISION` and `--peer etcd` start another cluster for comparison. The clusters take the same
 * load in alternating runs of about a second. Use the median of the ratios, because variations in machine
 * speed cancel out of it.
 */
export const run = comparison('put', (target, key, value) => target.put(key, value));
