import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import type { Registry } from '@prometheus-io/client';
import { profileMsMax } from '../../../base/limits.js';
import { realTimers } from '../../../base/real_time.js';
import { errorMessage } from '../../../base/thrown.js';
import { failedPrecondition, type TypedError } from '../../../model/wire_errors.js';
import { type InspectRequest, InspectResponse } from '../../../gen/skerry/v1/debug.js';

/** V8 has one profiler per thread, even if the process runs several servers. */
let isProfiling = false;

/** Serves an authorized Debug.Inspect call. The registry is null while the server is starting. */
export async function inspectProcess(
  registry: Registry | null,
  { profileMs }: InspectRequest,
): Promise<InspectResponse> {
  const reject = (error: TypedError): InspectResponse => ({ ...InspectResponse.create(), error });
  if (profileMs > profileMsMax)
    return reject(failedPrecondition('TOO_LONG', `a profile takes at most ${profileMsMax} ms`));
  if (profileMs > 0 && isProfiling) return reject(failedPrecondition('PROFILING', 'another profile is being recorded'));
  try {
    const cpuProfile = profileMs === 0 ? Buffer.alloc(0) : await recordProfile(profileMs);
    return { error: undefined, metrics: (await registry?.metrics()) ?? '', cpuProfile };
  } catch (error) {
    return reject(failedPrecondition('INSPECTION_FAILED', errorMessage(error)));
  }
}

async function recordProfile(durationMs: number): Promise<Buffer> {
  isProfiling = true;
  try {
    // The session is internal to the process, and opens no port.
    const session = new (await import('node:inspector/promises')).Session();
    session.connect();
    try {
      await session.post('Profiler.enable');
      await session.post('Profiler.start');
      await new Promise<void>((resolve) => realTimers.timeout(durationMs, resolve, false));
      return await promisify(gzip)(JSON.stringify((await session.post('Profiler.stop')).profile));
    } finally {
      session.disconnect();
    }
  } finally {
    isProfiling = false;
  }
}
