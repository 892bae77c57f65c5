import assert from 'node:assert/strict';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { Prng } from '../../../src/base/prng.js';
import type * as Library from '../../../src/client/index.js';
import { pick } from './network.js';
import { clientSettings, runWorkload } from './workload.js';

/** An application of the client library. It catches only a SkerryError from a promise that it awaits. */

const { name, seed, root, placement, storeProtocol, tls, movesReplicas = false } = clientSettings();
const library = (await import(pathToFileURL(join(root, 'dist/src/client/index.js')).href)) as typeof Library;
const random = new Prng(seed);
const cluster = { placement, tls, timeoutMs: 5_000 };
const options = { ...cluster, storeProtocol, keyspace: 'faults' };

class WatchIsLate extends Error {}
const isExpected = (error: unknown): boolean => error instanceof library.SkerryError || error instanceof WatchIsLate;

async function retry<T>(attempt: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (!isExpected(error)) throw error;
      console.error(`retrying: ${String(error)}`);
      await sleep(200);
    }
  }
}

const admin = await retry(() => library.AdminClient.connect(cluster));

async function ensureKeyspace(keyspace: string, shape: Library.CreateKeyspaceOptions): Promise<void> {
  if (!(await admin.listKeyspaces()).some((one) => one.name === keyspace)) await admin.createKeyspace(keyspace, shape);
}

await retry(() => ensureKeyspace(options.keyspace, { hash: true, shards: 4 }));
const kv = await retry(() => library.connect<number>(options));

let counter = 0;
let watched = 0;
let isClosed = false;

async function followChanges(): Promise<void> {
  for await (const changes of kv.watch([name, 'watched'])) {
    for (const change of changes) if (change.type === 'set') watched = change.entry.value;
  }
}

void retry(() => (isClosed ? Promise.resolve() : followChanges()));

const activities = {
  async 'write and read'(): Promise<void> {
    const value = ++counter;
    await kv.set([name, 'plain', value % 8], value);
    assert.equal((await kv.get([name, 'plain', value % 8])).value, value, 'an acknowledged write is read');
  },
  async 'commit across shards'(): Promise<void> {
    const value = ++counter;
    const keys = [0, 1, 2].map((index) => [name, 'atomic', index]);
    await keys.reduce((atomic, key) => atomic.set(key, value), kv.atomic()).commit();
  },
  async watch(): Promise<void> {
    const value = ++counter;
    await kv.set([name, 'watched'], value);
    for (let polls = 0; watched < value && !isClosed; polls++) {
      if (polls === 50) throw new WatchIsLate('the watch has not delivered the last write');
      await sleep(100);
    }
  },
  async lock(): Promise<void> {
    const lock = await kv.lock([name, 'lock'], { ttl: 10_000, timeoutMs: 5_000 });
    await lock.release();
  },
  'call placement': () => admin.listStores(),
  /** New connections hit the faults during connection setup, and are closed in every state. */
  async 'short-lived client'(): Promise<void> {
    const brief = await library.connect<number>({ ...options, connectTimeoutMs: pick(random, [300, 1_500, 5_000]) });
    const reads = Promise.allSettled([0, 1, 2, 3].map((index) => brief.get([name, 'plain', index])));
    await Promise.race([reads, sleep(pick(random, [0, 5, 500, 3_000]), undefined, { ref: false })]);
    await brief.close();
    for (const read of await reads) if (read.status === 'rejected' && !isExpected(read.reason)) throw read.reason;
  },
};

/**
 * Requests a move until the replica has left its store, however long that takes on a busy machine. The shard
 * has one replica, so that there is always a store to which it can move.
 */
async function moveReplica(): Promise<void> {
  await ensureKeyspace('moving', { replicas: 1 });
  const stores = await admin.listStores();
  let fromStoreId: number | undefined;
  for (;;) {
    await sleep(1_000);
    for await (const { route } of admin.listShards('moving')) {
      const { shardId = 0, replicas: current = [] } = route?.shard ?? {};
      fromStoreId ??= current[0]?.storeId ?? 0;
      if (current.every(({ storeId }) => storeId !== fromStoreId)) return;
      const toStoreId = pick(
        random,
        stores.filter(({ storeId }) => storeId !== fromStoreId),
      ).storeId;
      // Placement rejects the request while the previous one is still running.
      await admin.moveReplica({ shardId, fromStoreId, toStoreId, wait: false }).catch((error: unknown) => {
        if (!isExpected(error)) throw error;
        console.error(`move a replica: ${String(error)}`);
      });
    }
  }
}

runWorkload({
  activities: movesReplicas ? { ...activities, 'move a replica': moveReplica } : activities,
  intervalMs: 800,
  isExpected,
  close: async () => {
    isClosed = true;
    admin.close();
    await kv.close();
  },
});
