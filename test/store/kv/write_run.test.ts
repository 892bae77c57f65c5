import t from 'tap';
import { followingWritesMax } from '../../../src/base/limits.js';
import type { Mutation, WriteCommand } from '../../../src/net/wire/kv_codec.js';
import { assertMatch } from '../../support/assertions.js';
import { del, delRange, set, write } from '../support/machine_driver.js';
import { StoreWorld } from '../support/store_world.js';

const world = await StoreWorld.withShard();
t.teardown(() => world.close());
const leader = await world.leaderOf(1);
let sequence = 0;

function following(mutation: Mutation, offset: number, change: Partial<WriteCommand> = {}): Buffer {
  return write([mutation], { sessionId: 7, sequence: sequence + offset, ...change }).bytes;
}

async function run(followingWrites: readonly Buffer[], storeId = leader): Promise<unknown> {
  const head = { sessionId: 7, sequence };
  return world.write(storeId, [set('k', 'first')], head, { followingWrites, allowForward: true });
}

const valueOf = (): Promise<unknown> => world.get(leader, 'k');
t.beforeEach(() => void (sequence += 10_000));

await t.test('a run that breaks the rules is rejected, and none of it is applied', async (t) => {
  const before = await valueOf();
  const malformed = {
    'another key': following(set('other', 'v'), 1),
    'another session': following(set('k', 'v'), 1, { sessionId: 8 }),
    'a repeated sequence': following(set('k', 'v'), 0),
    'a check of another key': following(set('k', 'v'), 1, { checks: [{ key: Buffer.from('other'), revision: 0 }] }),
    'a touch': following({ kind: 'touch', key: Buffer.from('k'), expireInMs: 0 }, 1),
    'a further key': write([set('k', 'v'), set('other', 'v')], { sessionId: 7, sequence: sequence + 1 }).bytes,
    'a range': following(delRange('k', 'z'), 1),
    'no mutation': Buffer.alloc(0),
    'bytes that are no command': Buffer.of(0xff),
  };
  for (const [name, bytes] of Object.entries(malformed)) {
    t.match(JSON.stringify(await run([bytes])), /MALFORMED/, name);
  }
  const many = Array.from({ length: followingWritesMax + 1 }, (_, i) => following(del('k'), i + 1));
  t.match(JSON.stringify(await run(many)), /BATCH_TOO_LARGE/);
  t.match(JSON.stringify(await run([following(set('k', 'v'.repeat(2 ** 20)), 1)])), /BATCH_TOO_LARGE/);
  t.strictSame(await valueOf(), before);
});

await t.test('a run ends before a write that the store cannot accept', async (t) => {
  const invalid: Mutation = { kind: 'set', key: Buffer.from('k'), value: Buffer.from('v'), tag: 256 };
  await run([following(set('k', 'second'), 1), following(invalid, 2), following(set('k', 'fourth'), 3)]);
  assertMatch(t, await valueOf(), { value: 'second' });
});

await t.test('the writes after a check of another key must be chained', async (t) => {
  const checks = [{ key: Buffer.from('other'), revision: 0 }];
  const checked = following(set('k', 'checked'), 1, { checks, follows: sequence });
  t.match(JSON.stringify(await run([checked, following(set('k', 'last'), 2)])), /MALFORMED/);
  const head = { sessionId: 7, sequence, checks };
  const followingWrites = [following(set('k', 'last'), 1)];
  t.match(JSON.stringify(await world.write(leader, [set('k', 'first')], head, { followingWrites })), /MALFORMED/);
});

await t.test('a follower forwards a run with all of its writes', async (t) => {
  await run([following(del('k'), 1), following(set('k', 'forwarded'), 2)], (leader % 3) + 1);
  assertMatch(t, await valueOf(), { value: 'forwarded' });
});
