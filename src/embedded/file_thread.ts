/** The thread that makes the file calls of an embedded database, one at a time. See threaded_calls.ts. */
import { parentPort } from 'node:worker_threads';
import { must } from '../base/assert.js';
import { blockingCalls } from '../base/file_calls.js';
import { toError } from '../base/thrown.js';
import type { FileReply, FileRequest } from './threaded_calls.js';

const port = must(parentPort, 'the thread has a parent');

port.on('message', ([name, ...args]: FileRequest) => {
  try {
    const result: unknown = Reflect.apply(blockingCalls[name], null, args);
    port.postMessage([result] satisfies FileReply, result instanceof Uint8Array ? [result.buffer as ArrayBuffer] : []);
  } catch (error) {
    const { message, code, syscall }: NodeJS.ErrnoException = toError(error);
    port.postMessage([null, { message, code, syscall }] satisfies FileReply);
  }
});
