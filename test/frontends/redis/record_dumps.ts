import { writeFileSync } from 'node:fs';
import { Redis } from 'ioredis';
import { createSample, dumpSamples } from './dump_samples.js';

/**
 * Records the payloads that a real server dumps for the samples, for dump.test.ts. It deletes all keys of
 * that server.
 *
 *     redis-server --port 7777 --save ''
 *     node dist/test/frontends/redis/record_dumps.js 7777 test/frontends/redis/dumps/redis-7.0.txt
 */
const [port, path = ''] = process.argv.slice(2);
const redis = new Redis({ port: Number(port), host: '127.0.0.1', protocol: 2 });
await redis.flushall();
const lines: string[] = [];
for (const key of Object.keys(dumpSamples)) {
  await createSample(redis, key);
  lines.push(`${key} ${(await redis.dumpBuffer(key)).toString('base64')}\n`);
}
writeFileSync(path, lines.join(''));
redis.disconnect();
