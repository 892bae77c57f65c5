// Runs in a project that has both packages, under each supported runtime. It prints "ok" and must then exit.
import assert from 'node:assert/strict';
import process from 'node:process';
import * as full from 'skerry';
import * as fullDenoKv from 'skerry/adapters/deno-kv';
import { startCluster } from 'skerry/testing';
import * as client from 'skerry-client';
import * as clientDenoKv from 'skerry-client/adapters/deno-kv';

assert.equal(client.SkerryError, full.SkerryError);
assert.equal(clientDenoKv.KvU64, fullDenoKv.KvU64);

async function exercise(kv) {
  const key = ['runtime', crypto.randomUUID()];
  const value = { at: new Date(7), bytes: 'x'.repeat(200_000) };
  await kv.set(key, value);
  const entry = await kv.get(key);
  assert.equal(entry.value.bytes, value.bytes);
  assert.equal((await kv.atomic().check(entry).set(key, 2).commit()).ok, true);
  assert.equal((await kv.atomic().check(entry).set(key, 3).commit()).ok, false);
  for await (const [change] of kv.watch(key)) {
    assert.equal(change.entry.value, 2);
    break;
  }
  await (await kv.lock(key[1])).release();
  await assert.rejects(kv.get(''), (error) => error instanceof client.SkerryError && error instanceof full.SkerryError);
  await kv.close();
}

for (const connection of JSON.parse(process.argv[2])) await exercise(await client.connect(connection));

// The usual mix: the application imports skerry-client, and its tests start a cluster from skerry.
const cluster = await startCluster();
await exercise(await client.connect(cluster.connection));
await cluster.stop();
console.log('ok');
