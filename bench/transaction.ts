import { comparison } from './support/peers/key_value.js';

/**
 * `npm run bench -- transaction --peer etcd` writes two keys if a third key does not exist. In Skerry, the
 * two keys are usually in different shards, and the third is in the shard of the first. It has the options of
 * `put`.
 */
export const run = comparison('transaction', async (target, key, value) => {
  // Keys with the same {tag} share a shard.
  const isWritten = await target.putUnless(`{${key}}/lock`, [`{${key}}`, `{other ${key}}`], value);
  if (!isWritten) throw new Error('the check of an absent key failed');
});
