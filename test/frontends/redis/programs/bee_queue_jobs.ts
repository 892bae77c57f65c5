import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { hasFault, loadPackage, scaled, url, waitForCount } from './node_support.js';

/** Bee-Queue: three workers run jobs while they are added, and check for stalled ones. */
interface Queue {
  on(event: 'error', listener: (error: Error) => void): Queue;
  ready(): Promise<unknown>;
  createJob(id: number): { save(): Promise<unknown> };
  process(concurrency: number, handler: (job: { data: number }) => Promise<number>): void;
  checkStalledJobs(intervalMs: number, callback: (error: Error | null) => void): void;
}

const BeeQueue = loadPackage('bee-queue') as new (name: string, settings: object) => Queue;
const total = scaled(2_000);
const [workerCount, concurrency, stallInterval] = [3, 5, 2_000];

const errors = new Set<string>();
const addError = (error: Error | null): void => {
  if (error !== null) errors.add(error.message);
};
// Bee-Queue also leaves a failed check for stalled jobs unhandled, which would end the process.
process.on('unhandledRejection', addError);
// Without a retry strategy, node_redis 3 gives up when it loses its connection.
const redis = { url, retry_strategy: () => 100 };
const openQueue = (isWorker: boolean): Queue =>
  new BeeQueue('mail', { redis, isWorker, stallInterval, removeOnSuccess: true }).on('error', addError);

const done = new Set<number>();
let runs = 0;
for (let count = 0; count < workerCount; count++) {
  const worker = openQueue(true);
  await worker.ready();
  worker.checkStalledJobs(stallInterval / 10, addError);
  worker.process(concurrency, async ({ data }) => {
    done.add(data);
    if (++runs === total >> 1) console.log('HALFWAY');
    return data;
  });
}
const producer = openQueue(false);
for (let id = 0, failures = 0; id < total;) {
  try {
    await producer.createJob(id).save();
    id++;
  } catch (error) {
    if (!hasFault || ++failures > 100) throw error;
    addError(error as Error);
    await sleep(100);
  }
}
await waitForCount(
  total,
  () => done.size,
  () => [...errors].join('\n'),
);

console.log(`${done.size} jobs completed in ${runs} runs, with the errors ${JSON.stringify([...errors])}`);
const expected = /ECONNRESET|EPIPE|connection lost/i;
assert.deepEqual(
  [...errors].filter((message) => !hasFault || !expected.test(message)),
  [],
);
assert(runs - total <= (hasFault ? workerCount * concurrency + 1 : 0), 'only interrupted jobs run twice');
// A queue cannot close while it waits for a job on a connection that it has lost.
process.exit(0);
