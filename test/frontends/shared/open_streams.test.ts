import t from 'tap';
import { MemoryAccount } from '../../../src/base/memory_account.js';
import { cutOffChecksMax, stalledChecksMax, streamCheckMs } from '../../../src/frontends/shared/limits.js';
import { OpenStreams } from '../../../src/frontends/shared/index.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';

function setUp(store: MemoryAccount | null = null) {
  const clock = new VirtualClock();
  const streams = new OpenStreams(
    new VirtualRuntime(clock, 1),
    () => true,
    new MemoryAccount({ bytesMax: 1_000 }, store),
  );
  streams.pressureBytes = 100;
  const ended: string[] = [];
  const open = (name: string, bytes: number, blockedAt: () => number | null, reachesShards = () => true) => {
    const source = { reachesShards };
    const stream = streams.open({
      source: () => source,
      blockedAt,
      check: () => undefined,
      end: (cause) => {
        ended.push(`${name}: ${cause}`);
        stream.close();
      },
    });
    stream.count(bytes);
    return stream;
  };
  const check = (times: number): Promise<void> => clock.advance(times * streamCheckMs);
  return { streams, ended, open, check };
}
const stalled = (): number => 0;

t.test('under pressure, the longest stalled streams end, and slow readers continue', async (t) => {
  const { streams, ended, open, check } = setUp();
  let position = 0;
  open('slow', 90, () => position++);
  open('first', 80, stalled);
  await check(10);
  t.strictSame(ended, [], 'there is no pressure yet');
  open('not blocked', 10, () => null);
  open('second', 80, stalled);
  open('third', 80, stalled);
  await check(1);
  t.strictSame(ended, ['first: memory']);
  await check(stalledChecksMax + 10);
  t.strictSame(ended, ['first: memory', 'second: memory']);
  t.equal(streams.heldBytes, 180);
});

t.test('at the hard limit, a stream that has advanced since the last check does not count as stalled', async (t) => {
  const { ended, open, check } = setUp();
  let position: number | null = 0;
  open('committing', 50, () => position);
  await check(stalledChecksMax + 1);
  position = null;
  open('large', 1_000, () => null);
  t.strictSame(ended, ['large: memory']);
});

t.test('at the hard limit, the newest large stream ends immediately', async (t) => {
  const { streams, ended, open } = setUp();
  const old = open('old', 450, stalled);
  const evicted = open('new', 450, stalled);
  open('small', 1, stalled);
  old.count(100);
  t.strictSame(ended, ['new: memory']);
  evicted.count(-450);
  t.equal(streams.heldBytes, 551, 'an ended stream no longer changes the account');
});

t.test('streams yield to the other accounts of the store', async (t) => {
  const store = new MemoryAccount({ bytesMax: 1_000 });
  const { streams, ended, open, check } = setUp(store);
  open('first', 40, stalled);
  open('second', 40, stalled);
  await check(stalledChecksMax + 1);
  t.strictSame(ended, []);
  store.add(900);
  open('third', 15, () => null);
  await t.resolves(streams.waitForMemory(new AbortController().signal), 'a new stream need not wait');
  await check(1);
  t.strictSame(ended, ['first: memory'], 'the pressure begins at half of what they may have');
  open('large', 90, () => null);
  t.strictSame(ended, ['first: memory', 'second: memory', 'large: memory']);
});

t.test('a stream ends only if its store stays cut off', async (t) => {
  const { ended, open, check } = setUp();
  let isReachable = false;
  open('watch', 0, stalled, () => isReachable);
  open('other keyspace', 0, stalled);
  await check(cutOffChecksMax - 1);
  isReachable = true;
  await check(1);
  isReachable = false;
  await check(cutOffChecksMax - 1);
  t.strictSame(ended, []);
  await check(1);
  t.strictSame(ended, ['watch: cutOff']);
});
