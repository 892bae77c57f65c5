import { createHistogram } from 'node:perf_hooks';
import { createInterface } from 'node:readline';
import { setTimeout as pause } from 'node:timers/promises';
import { must } from '../../../src/base/assert.js';
import type * as client from '../../../src/client/index.js';
import { microsecondsSince } from '../drive.js';
import { openLoopPaceMs } from '../limits.js';
import { type Operation, Operations } from './operations.js';
import { loadRequest, type LoadRequest, type LoadResult } from './protocol.js';

/**
 * The Node.js load generator (see protocol.ts). Its arguments are the URL of the client's module, which may
 * belong to another checkout, and the placement address. The client has its default settings.
 */
const [moduleUrl = '', placement = ''] = process.argv.slice(2);
const { connect } = (await import(moduleUrl)) as typeof client;
const kv = await connect({ placement: [placement] });
const operations = new Operations(kv);
const ownClients: client.Kv[] = [];
console.log('transaction' in kv ? 'ready with transactions' : 'ready');
for await (const line of createInterface({ input: process.stdin })) {
  const request = loadRequest.parse(JSON.parse(line));
  const { lockTtlMs: ttl } = request;
  const lock = ttl === undefined ? null : await kv.lock(['load', process.pid], { ttl });
  const result = await run(request);
  const isLockLost = lock?.signal.aborted;
  await lock?.release();
  if (result.failed === 0) await operations.verify(request);
  console.log(JSON.stringify({ ...result, isLockLost }));
}
await Promise.all([kv, ...ownClients].map((one) => one.close()));

function run(request: LoadRequest): Promise<LoadResult> {
  if (request.rate !== undefined) return runAtRate(request, request.rate, operations.create(request));
  return request.clientPerCaller === true
    ? runWithOwnClients(request)
    : runCallers(request, operations.create(request));
}

/** Starts calls at a fixed rate. A latency counts from the time at which the call was due. */
async function runAtRate(request: LoadRequest, perSecond: number, operation: Operation): Promise<LoadResult> {
  const firstMs = performance.now();
  const startMs = firstMs + request.settleSeconds * 1000;
  const endMs = startMs + request.seconds * 1000;
  const counts = { measured: 0, succeeded: 0, failed: 0, firstError: '' };
  const latency = createHistogram();
  const fail = (error: unknown): void => {
    if (++counts.failed === 1) counts.firstError = String(error);
  };
  const succeed = (dueMs: number): void => {
    const nowMs = performance.now();
    counts.succeeded++;
    if (nowMs >= startMs) latency.record(microsecondsSince(dueMs));
    if (nowMs >= startMs && nowMs < endMs) counts.measured++;
  };
  let started = 0;
  for (let nowMs = firstMs; nowMs < endMs; nowMs = await pause(openLoopPaceMs).then(() => performance.now())) {
    for (const due = ((nowMs - firstMs) * perSecond) / 1000; started < due; started++) {
      const dueMs = firstMs + (started * 1000) / perSecond;
      operation(Math.floor(Math.random() * request.keys), started % request.callers).then(() => succeed(dueMs), fail);
    }
  }
  while (counts.succeeded + counts.failed < started) await pause(openLoopPaceMs);
  return { ...counts, p50Ms: latency.percentile(50) / 1000, p99Ms: latency.percentile(99) / 1000 };
}

/** Gives each caller its own client, as separate application processes would have. */
async function runWithOwnClients(request: LoadRequest): Promise<LoadResult> {
  while (ownClients.length < request.callers) ownClients.push(await connect({ placement: [placement] }));
  const own = ownClients.map((one) => new Operations(one).create(request));
  return runCallers(request, (key, caller) => must(own[caller], 'a client for each caller')(key, caller));
}

async function runCallers(request: LoadRequest, operation: Operation): Promise<LoadResult> {
  const startMs = performance.now() + request.settleSeconds * 1000;
  const endMs = startMs + request.seconds * 1000;
  const isFill = request.operation.startsWith('fill');
  const counts = { measured: 0, succeeded: 0, failed: 0, firstError: '' };
  const latency = createHistogram();
  let filled = 0;
  const runCaller = async (caller: number): Promise<void> => {
    for (let nowMs = performance.now(); isFill ? filled < request.keys : nowMs < endMs;) {
      const beganMs = nowMs;
      try {
        await operation(isFill ? filled++ : Math.floor(Math.random() * request.keys), caller);
        nowMs = performance.now();
        counts.succeeded++;
        if (nowMs < startMs) continue;
        latency.record(microsecondsSince(beganMs));
        if (nowMs < endMs) counts.measured++;
      } catch (error) {
        nowMs = performance.now();
        if (++counts.failed === 1) counts.firstError = String(error);
      }
    }
  };
  await Promise.all(Array.from({ length: request.callers }, (_, caller) => runCaller(caller)));
  return { ...counts, p50Ms: latency.percentile(50) / 1000, p99Ms: latency.percentile(99) / 1000 };
}
