import t from 'tap';
import { KeyCodec } from '../../../src/client/kv/key_codec.js';
import { startCluster } from '../../../src/testing/index.js';
import { assertMatch } from '../../support/assertions.js';
import { Caller, gatewayFor } from './support.js';

const cluster = await startCluster({ stores: 1 });
t.teardown(() => cluster.stop());
const caller = new Caller(t, (await gatewayFor(t, cluster)).address);
const kv = await cluster.connect();
await kv.raw.history.setRetention(60_000);
await kv.set(['t', 'a#indexes', 0], 1);
await kv.set(['t', 'b'], 1);
await kv.set(['t', 'b#indexes', 0], 1);

const range = { prefix: KeyCodec.whole.encodePrefix(['t']) };
const cases = [
  ['a range omits index rows', { range }, 1],
  ['reserved_keys includes them', { range, reservedKeys: true }, 3],
  ['a prefix names them', { range: { prefix: KeyCodec.whole.encodePrefix(['t', 'a#indexes']) } }, 1],
] as const;

for (const [name, request, count] of cases) {
  await t.test(name, async (t) => {
    const page = await caller.range({ ...request, limit: count });
    t.strictSame([page.entries.length, page.nextPageToken], [count, '']);
    t.equal(await caller.count(request), count);
    for (const stream of [caller.watch(request), caller.changes({ ...request, snapshot: true })]) {
      t.equal((await stream.next())?.changes.length, count);
      stream.cancel();
    }
    const transaction = caller.transaction({ reservedKeys: 'reservedKeys' in request });
    await transaction.attempt();
    const listed = await transaction.send({ $case: 'range', value: request });
    t.equal(listed?.$case === 'range' && listed.value.entries.length, count);
    assertMatch(t, await transaction.send({ $case: 'count', value: request }), { value: { count } });
    await transaction.commit();
  });
}

await t.test('a deletion includes them', async (t) => {
  await caller.deleteRange({ range });
  t.equal(await kv.raw.count(range), 0);
});
