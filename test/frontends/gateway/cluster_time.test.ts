import t from 'tap';
import { ChangeType } from '../../../src/gen/skerry/gateway/v1/gateway.js';
import { revisionText } from '../../../src/net/wire/row_codec.js';
import { startCluster } from '../../../src/testing/index.js';
import { Caller, gatewayFor, text } from './support.js';

const cluster = await startCluster({ stores: 1 });
t.teardown(() => cluster.stop());
const caller = new Caller(t, (await gatewayFor(t, cluster)).address);

t.test('GetTime follows the time of the cluster', async (t) => {
  await cluster.advance(86_400_000);
  const beforeMs = cluster.now();
  const { timeMs } = await caller.getTime();
  t.ok(timeMs >= beforeMs && timeMs <= cluster.now());
});

t.test('a stream of changes delivers an expiry as a deletion', async (t) => {
  const kv = await cluster.connect();
  await kv.raw.history.setRetention(3_600_000);
  const after = await kv.raw.set('offer', 'half price', { expireInMs: 30_000 });
  await cluster.advance(35_000);
  const stream = caller.changes({ range: {}, after: revisionText(after) });
  let response = await stream.next();
  while (response?.changes.length === 0) response = await stream.next();
  stream.cancel();
  t.strictSame(
    response?.changes.map(({ type, key }) => [type, text(key)]),
    [[ChangeType.DELETE, 'offer']],
  );
});
