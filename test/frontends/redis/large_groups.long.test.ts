import t from 'tap';
import { RespClient, type RespValue } from './differential/resp_client.js';
import { startSingleStore } from './differential/single_store.js';

const entries = 100_000;

t.test('a consumer group delivers, claims and drops 100,000 pending entries', async (t) => {
  const store = await startSingleStore();
  const client = new RespClient(store.port);
  t.teardown(async () => {
    client.close();
    await store.stop();
  });
  const call = (line: string): Promise<RespValue> => client.call(line.split(' '));
  const texts = ({ text, items }: RespValue): string[] => (items.length === 0 ? [text] : items.flatMap(texts));
  const summary = async (): Promise<string> => texts(await call('XPENDING s g')).join(' ');
  const chunk = 10_000;
  for (let from = 1; from <= entries; from += chunk) {
    void call('MULTI');
    for (let id = from; id < from + chunk; id++) void call(`XADD s ${id} f v`);
    await call('EXEC');
  }
  await call('XGROUP CREATE s g 0');

  const delivered = await call('XREADGROUP GROUP g first STREAMS s >');
  t.equal(delivered.items[0]?.items[1]?.items.length, entries);
  t.equal(await summary(), `${entries} 1-0 ${entries}-0 first ${entries}`);
  t.equal((await call('XACK s g 1 50000 100000')).text, '3');
  const claimed = await call('XAUTOCLAIM s g second 0 70001 COUNT 10000 JUSTID');
  t.strictSame([claimed.items[0]?.text, claimed.items[1]?.items.length], ['80001-0', 10_000]);
  t.equal((await call('XPENDING s g 60000 + 1 second')).items[0]?.items[0]?.text, '70001-0');
  t.equal((await call('XGROUP DELCONSUMER s g first')).text, '89997');
  t.equal(await summary(), '10000 70001-0 80000-0 second 10000');
});
