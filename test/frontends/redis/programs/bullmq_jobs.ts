import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';

/** BullMQ with 50,000 jobs. A tenth of them are delayed, and become due in the same millisecond. */
const total = Math.ceil(50_000 * Number(process.env['SCALE']));
const delayed = Math.ceil(total / 10);
const hasFault = process.env['FAULT'] === 'kill';
const connection = { url: process.env['REDIS_URL'] ?? '' };
const [workerCount, concurrency, batchSize] = [3, 50, 1_000];
/** BullMQ returns a job to the queue within a minute after its worker has lost it. */
const standstillMsMax = 180_000;

const errors: string[] = [];
const queue = new Queue('mail', { connection }).on('error', ({ message }) => errors.push(message));
const timestamp = Date.now();
const jobs = Array.from({ length: total }, (_, id) => ({
  name: 'send',
  data: { id },
  opts: id < delayed ? { timestamp, delay: 1_000 } : {},
}));
for (let at = 0; at < total; at += batchSize) await queue.addBulk(jobs.slice(at, at + batchSize));
assert.deepEqual(await queue.getJobCounts('waiting', 'delayed'), { waiting: total - delayed, delayed, paused: 0 });
console.log(`added ${total} jobs in ${((Date.now() - timestamp) / 1000).toFixed(1)} s`);
await sleep(Math.max(timestamp + 1_000 - Date.now(), 0));

const done = new Set<number>();
let [runs, lastRunMs] = [0, Date.now()];
const workers = Array.from({ length: workerCount }, () => {
  const worker = new Worker<{ id: number }>(
    'mail',
    async ({ data: { id } }) => {
      done.add(id);
      lastRunMs = Date.now();
      if (++runs === total >> 1) console.log('HALFWAY');
      if (runs % delayed === 0) console.log(`${runs} runs after ${((lastRunMs - timestamp) / 1000).toFixed(1)} s`);
      return id;
    },
    { connection, concurrency },
  );
  return worker.on('error', ({ message }) => errors.push(message));
});
while ((await queue.getCompletedCount()) < total) {
  assert(Date.now() - lastRunMs < standstillMsMax, `the queue stopped after ${done.size} jobs: ${errors.join('\n')}`);
  await sleep(500);
}
const left = await queue.getJobCountByTypes('waiting', 'delayed', 'active', 'failed');
await Promise.all([queue, ...workers].map((one) => one.close()));

console.log(`${done.size} jobs completed in ${runs} runs, with ${errors.length} errors`);
assert.equal(done.size, total);
assert.equal(left, 0);
// After a reconnect, ioredis repeats the commands without a reply. A job that they had finished has no lock.
const expected = /ECONNRESET|EPIPE|Connection is closed|Missing lock|could not renew lock/;
assert.deepEqual(
  errors.filter((message) => !hasFault || !expected.test(message)),
  [],
);
assert(runs - total <= (hasFault ? workerCount * concurrency : 0), 'only interrupted jobs run twice');
