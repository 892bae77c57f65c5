import t from 'tap';
import { MemoryAccount } from '../../../src/base/memory_account.js';
import * as wire from '../../../src/gen/skerry/deno/v1/kv_connect.js';
import { codecs } from '../../../src/client/index.js';
import { requestBytesMax } from '../../../src/frontends/deno_kv/limits.js';
import { assertMatch } from '../../support/assertions.js';
import { denoKvFor } from './support.js';

/** Tests the wire protocol, including requests that no Deno client sends. Each must get a response. */
const requests = new MemoryAccount();
const { url } = await denoKvFor(t, { memory: { incoming: new MemoryAccount(), requests } });

async function post(path: string, body: Uint8Array | string, headers: Record<string, string> = {}): Promise<Response> {
  return fetch(`${url}${path}`, { method: 'POST', body, headers: { authorization: 'Bearer x', ...headers } });
}

const metadata = (await (await post('/', '{"supportedVersions":[1,2,3]}')).json()) as { databaseId: string };
const headers = { 'x-denokv-version': '3', 'x-denokv-database-id': metadata.databaseId };
const key = Buffer.from([2, 97, 0]);

async function write(request: Partial<wire.AtomicWrite>): Promise<wire.AtomicWriteOutput | string> {
  const body = wire.AtomicWrite.encode(wire.AtomicWrite.fromPartial(request)).finish();
  const answer = await post('/data/atomic_write', body, headers);
  if (answer.status !== 200) return `${answer.status} ${await answer.text()}`;
  return wire.AtomicWriteOutput.decode(new Uint8Array(await answer.arrayBuffer()));
}

t.test('rejects invalid KV Connect requests with a 4xx', async (t) => {
  const statusOf = async (...call: Parameters<typeof post>): Promise<number> => (await post(...call)).status;
  t.equal(await statusOf('/', '{'), 400);
  t.equal(await statusOf('/', '{"supportedVersions":[1]}'), 400);
  t.equal(await statusOf('/data/atomic_write', '', { ...headers, 'x-denokv-version': '1' }), 400);
  t.equal(await statusOf('/data/atomic_write', '', { 'x-denokv-version': '3' }), 400);
  t.equal(await statusOf('/data/atomic_write', Buffer.from([0xff]), headers), 400);
  t.equal(await statusOf('/data/elsewhere', '', headers), 404);
  t.equal(await statusOf('/', '', { authorization: 'Basic x' }), 401);
  t.equal(await statusOf('/', '', { origin: 'http://example.com' }), 403);
  t.equal((await fetch(url)).status, 405);
  t.equal(await statusOf('/data/atomic_write', Buffer.alloc(requestBytesMax + 1), headers), 413);
});

t.test('a request that does not fit into memory gets a status after which its client retries', async (t) => {
  const mutations = [wire.EntryMutation.create({ key, kind: wire.MutationKind.DELETE })];
  requests.bytesMax = 1;
  assertMatch(t, await write({ mutations }), /^503 .*retry later/);
  requests.bytesMax = Infinity;
  assertMatch(t, await write({ mutations }), { status: wire.WriteStatus.SUCCESS });
  t.equal(requests.bytes, 0);
});

t.test('an impossible versionstamp fails its check', async (t) => {
  const checks = [Buffer.alloc(10, 0xff), Buffer.alloc(3)].map((versionstamp) => ({ key, versionstamp }));
  assertMatch(t, await write({ checks }), { status: wire.WriteStatus.CHECK_FAILURE, failedChecks: [0, 1] });
});

t.test('rejects invalid operands of a sum', async (t) => {
  const sum = (data: Uint8Array, encoding: wire.Encoding = wire.Encoding.V8): ReturnType<typeof write> =>
    write({
      mutations: [wire.EntryMutation.fromPartial({ key, kind: wire.MutationKind.SUM, value: { data, encoding } })],
    });
  t.match(await sum(Buffer.from('ff0f49', 'hex')), /^400/, 'half a number');
  t.match(await sum(Buffer.from(codecs.v8.encode('text'))), /^400/);
  t.match(await sum(Buffer.alloc(7), wire.Encoding.LE64), /^400/);
  t.match(await sum(Buffer.alloc(8), 9 as wire.Encoding), /^400/);
});

t.test('a watch sends all entries each time, including unchanged ones', async (t) => {
  const keys = [97, 98].map((letter) => Buffer.from([2, letter, 0]));
  const set = (key: Buffer): ReturnType<typeof write> =>
    write({
      mutations: [
        wire.EntryMutation.fromPartial({
          ...{ key, kind: wire.MutationKind.SET, value: { data: key, encoding: wire.Encoding.BYTES } },
        }),
      ],
    });
  for (const key of keys) await set(key);
  const request = wire.Watch.encode({ keys: keys.map((key) => ({ key })) }).finish();
  const { body } = await post('/data/watch', request, headers);
  if (body === null) throw new Error('a watch has a body');
  let arrived = Buffer.alloc(0);
  const messages: wire.WatchOutput[] = [];
  for await (const chunk of body) {
    arrived = Buffer.concat([arrived, chunk as Uint8Array]);
    while (arrived.length >= 4 && arrived.length >= 4 + arrived.readUInt32LE()) {
      const end = 4 + arrived.readUInt32LE();
      if (end > 4) messages.push(wire.WatchOutput.decode(arrived.subarray(4, end)));
      if (messages.length === 1 && end > 4) await set(keys[0] ?? key);
      arrived = arrived.subarray(end);
    }
    if (messages.length === 2) break;
  }
  for (const message of messages)
    assertMatch(
      t,
      message.keys,
      keys.map((key) => ({ changed: true, entryIfChanged: { key } })),
    );
});
