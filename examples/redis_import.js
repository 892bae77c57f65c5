// Copies all databases of a Redis or Valkey server to Skerry, with the type and expiry of each key. Stop the
// programs that write to the source first. The copy can be repeated, because it replaces existing keys.
//
//     npm install ioredis
//     node examples/redis_import.js redis://old-server:6379 redis://127.0.0.1:6379
import { Redis } from 'ioredis';

const keysPerBatch = 200;

const urls = process.argv.slice(2);
if (urls.length !== 2) {
  console.error('usage: node redis_import.js SOURCE_URL TARGET_URL');
  process.exit(2);
}
const [source, target] = urls.map((url) => new Redis(url).on('error', (error) => console.error(error.message)));

/** Returns false if the key has expired or was deleted since the scan. */
async function copyKey(key) {
  const [payload, ttl] = await Promise.all([source.dumpBuffer(key), source.pttl(key)]);
  if (payload === null || ttl === -2 || ttl === 0) return false;
  // PTTL returns -1 for a key without an expiry, which RESTORE expresses as 0.
  await target.restore(key, Math.max(ttl, 0), payload, 'REPLACE');
  return true;
}

async function copyDatabase(index) {
  await Promise.all([source.select(index), target.select(index)]);
  let [copied, failed] = [0, 0];
  for await (const keys of source.scanBufferStream({ count: keysPerBatch })) {
    const outcomes = await Promise.allSettled(keys.map(copyKey));
    for (const [at, { status, value, reason }] of outcomes.entries()) {
      if (value === true) copied++;
      if (status === 'fulfilled') continue;
      failed++;
      console.error(`database ${index}, key ${JSON.stringify(String(keys[at]))}: ${reason.message}`);
    }
  }
  console.log(`database ${index}: ${copied} keys copied, ${failed} failed`);
  if (failed > 0) process.exitCode = 1;
}

try {
  for (const [, index] of (await source.info('keyspace')).matchAll(/^db(\d+):/gm)) await copyDatabase(Number(index));
} finally {
  source.disconnect();
  target.disconnect();
}
