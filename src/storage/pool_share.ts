import pLimit from 'p-limit';
import { pooledEngineCallsMax } from './limits.js';

/**
 * Runs an engine call that occupies a thread of libuv's pool: a view read, or a step of an ingestion. The
 * Raft log writes through the same pool, so all such calls share this one limit.
 */
export const inSharedPool = pLimit(pooledEngineCallsMax);
