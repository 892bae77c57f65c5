import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { isMainThread } from 'node:worker_threads';

/* Preloaded by ../compiler_trace.ts, because NODE_OPTIONS rejects these flags. They apply to all threads. */
if (isMainThread) {
  setFlagsFromString(`--redirect-code-traces-to=${join(tmpdir(), `v8-${process.pid}.log`)}`);
  setFlagsFromString('--redirect-code-traces');
  setFlagsFromString('--trace-opt');
}
