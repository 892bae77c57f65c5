import { Worker } from 'node:worker_threads';
import { must } from '../base/assert.js';
import type { BlockingCalls, FileCalls } from '../base/file_calls.js';
import { fileThreadYoungHeapMb } from './limits.js';

export type FileRequest = readonly [name: keyof BlockingCalls, ...args: unknown[]];
/** An Error would lose its code between threads. */
export type FileReply = readonly [
  result: unknown,
  failure?: { message: string; code: string | undefined; syscall: string | undefined },
];

/**
 * Returns file calls that run on a thread of their own, because the application can fill libuv's pool for
 * any length of time. The callers limit the calls in flight. The thread ends with the calling one, which
 * closes its files.
 */
export function startThreadedCalls(onFailure: (error: Error) => void): FileCalls {
  const worker = new Worker(new URL('./file_thread.js', import.meta.url), {
    name: 'skerry-files',
    resourceLimits: { maxYoungGenerationSizeMb: fileThreadYoungHeapMb },
  });
  const waiting: ((error: Error | null, result: never) => void)[] = [];
  worker.on('error', onFailure);
  worker.on('message', ([result, failure]: FileReply) => {
    const error = failure === undefined ? null : Object.assign(new Error(failure.message), failure);
    must(waiting.shift(), 'the call of a reply')(error, result as never);
    if (waiting.length === 0) worker.unref();
  });
  const send = (request: FileRequest, done: (typeof waiting)[number], transferred: ArrayBuffer[] = []): void => {
    worker.postMessage(request, transferred);
    if (waiting.push(done) === 1) worker.ref();
  };
  const forward =
    <Name extends keyof BlockingCalls>(name: Name) =>
    (...args: Parameters<BlockingCalls[Name]>): Promise<ReturnType<BlockingCalls[Name]>> =>
      new Promise((resolve, reject) =>
        send([name, ...args], (error, result: ReturnType<BlockingCalls[Name]>) =>
          error === null ? resolve(result) : reject(error),
        ),
      );
  return {
    read: async (fd, into, position) => {
      const bytes = await forward('read')(fd, into.length, position);
      into.set(bytes);
      return bytes.length;
    },
    write: (fd, buffers, position, done) => {
      // Sending a view would copy all the memory behind it.
      const bytes = Buffer.allocUnsafeSlow(buffers.reduce((sum, { length }) => sum + length, 0));
      let at = 0;
      for (const buffer of buffers) at += buffer.copy(bytes, at);
      send(['write', fd, bytes, position], done, [bytes.buffer]);
    },
    open: forward('open'),
    close: forward('close'),
    size: forward('size'),
    fsync: forward('fsync'),
    fdatasync: forward('fdatasync'),
    readdir: forward('readdir'),
    mkdir: forward('mkdir'),
    rename: forward('rename'),
    unlink: forward('unlink'),
    statfs: forward('statfs'),
  };
}
