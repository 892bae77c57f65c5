import { comparison } from './support/peers/key_value.js';

/**
 * `npm run bench -- lease` measures puts with a TTL. In etcd, each put is granted its own lease. It has the
 * options of `put`.
 */
export const run = comparison('lease', (target, key, value) => target.putWithTtl(key, value));
