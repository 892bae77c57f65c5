import type { Test } from 'tap';
import { startCluster } from '../../../../src/testing/index.js';

/** Starts a simulated cluster with four shards, and connects two clients to it. */
export async function twoClients(t: Test, keyspace: object = { splitKeys: ['g', 'm', 't'] }) {
  const cluster = await startCluster({ seed: 1, keyspace });
  t.teardown(() => cluster.stop());
  // The cluster follows real time, so the timeout must allow for a slow machine.
  const connect = () => cluster.connect<number>({ timeoutMs: 120_000 });
  return { cluster, kv: await connect(), other: await connect() };
}

/** Returns a function that runs `action` on its first call only, so that a retry is not disturbed. */
export function once(action: () => Promise<unknown>): () => Promise<void> {
  let isDone = false;
  return async () => {
    if (isDone) return;
    isDone = true;
    await action();
  };
}

export async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

export function times<T>(count: number, make: (at: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, at) => make(at)));
}
