import { parentPort, workerData } from 'node:worker_threads';
import { AssertionError, must } from '../../base/assert.js';
import { errorMessage } from '../../base/thrown.js';
import { readerGarbageBytes } from '../limits.js';
import { BufferCollector } from '../buffer_collector.js';
import { loadBinding } from './load_binding.js';
import { type ReaderJob, runJob } from './reader_jobs.js';
import type { ReaderMessage, ReaderSettings } from './reader_pool.js';
import { toErrorCode } from './rocksdb_binding.js';
import { createClock } from './storage_clock.js';

/* A reader thread runs the jobs of a ReaderPool in order, until it receives null. */

const port = must(parentPort, 'a reader thread has a parent');
const settings = workerData as ReaderSettings;
const { binding } = await loadBinding([settings.binding]);
const db = binding.attach(settings.handle);
const clock = createClock(settings.clock);
const buffers = new BufferCollector(readerGarbageBytes);

function run(job: ReaderJob): ReaderMessage {
  try {
    return runJob(db, job, clock);
  } catch (error) {
    if (error instanceof AssertionError) throw error;
    return { error: { isCorruption: toErrorCode(error) === 'corruption', message: errorMessage(error) } };
  }
}

port.on('message', (job: ReaderJob | null) => {
  if (job === null) {
    db.detach();
    port.close();
    return;
  }
  const result = run(job);
  const { packed } = result.scan?.reply ?? result;
  port.postMessage(result, packed instanceof ArrayBuffer ? [packed] : []);
  buffers.check();
});
port.postMessage({} satisfies ReaderMessage);
