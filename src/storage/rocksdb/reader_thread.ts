import { setImmediate } from 'node:timers/promises';
import { parentPort, receiveMessageOnPort, workerData } from 'node:worker_threads';
import { AssertionError, must } from '../../base/assert.js';
import { errorMessage } from '../../base/thrown.js';
import { readerGetsPerYield } from '../limits.js';
import { loadBinding } from './load_binding.js';
import { type ReaderJob, runJob, toGetResult } from './reader_jobs.js';
import { Mailbox } from './reader_mailbox.js';
import type { ReaderMessage, ReaderSettings } from './reader_pool.js';
import { toErrorCode } from './rocksdb_binding.js';

/* A reader thread runs the jobs of a ReaderPool in order, until it receives null. */

const port = must(parentPort, 'a reader thread has a parent');
const settings = workerData as ReaderSettings;
const { binding } = await loadBinding([settings.binding]);
const db = binding.attach(settings.handle);
const mailbox = new Mailbox(settings.mailbox);

/** Posts the result of a job, unless it is null because the mailbox has it. Returns true if it was posted. */
function respond(run: () => ReaderMessage | null): boolean {
  let result: ReaderMessage | null;
  try {
    result = run();
  } catch (error) {
    if (error instanceof AssertionError) throw error;
    result = { error: { isCorruption: toErrorCode(error) === 'corruption', message: errorMessage(error) } };
  }
  if (result !== null) port.postMessage(result, result.packed instanceof ArrayBuffer ? [result.packed] : []);
  return result !== null;
}

function serveGet(keys: readonly Buffer[], bytesMax: number): ReaderMessage | null {
  const values = db.getMany(keys, bytesMax);
  return !values.includes(null) && mailbox.putResponse(values) ? null : toGetResult(values);
}

port.postMessage({} satisfies ReaderMessage);
for (let jobs = 1; ; jobs++) {
  const get = mailbox.waitForJob();
  let isPosted: boolean;
  if (get !== null) isPosted = respond(() => serveGet(get.keys, get.bytesMax));
  else {
    const job = must(receiveMessageOnPort(port), 'the announced message').message as ReaderJob | null;
    if (job === null) break;
    isPosted = respond(() => runJob(db, job));
  }
  // Only the event loop frees the native memory of collected values and cursors.
  if (isPosted || jobs % readerGetsPerYield === 0) await setImmediate();
}
db.detach();
port.close();
