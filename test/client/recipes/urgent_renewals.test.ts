import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { Router } from '../../../src/client/core/router/router.js';
import { connect, type Kv } from '../../../src/client/index.js';
import { Claims } from '../../../src/client/recipes/queue/claims.js';
import { MessageRow } from '../../../src/client/recipes/queue/message_row.js';
import { assertRejects } from '../../support/assertions.js';
import { SimWorld } from '../support/sim_world.js';

const world = await SimWorld.startSingle();
const ttl = 6_000;

function test(name: string, body: (t: Test, kv: Kv) => Promise<void>): void {
  const run = async (t: Test): Promise<void> => {
    await using kv = await connect({ ...world.options(world.newProcess(), 'holder'), timeoutMs: 300 });
    await body(t, kv);
  };
  t.test(name, (t) => world.resolve(run(t)));
}

/** Runs `renew` while the client refuses every call that it may refuse, and checks that no step is queued. */
async function underOverload(t: Test, renew: () => Promise<void>): Promise<void> {
  const admissions = t.capture(Router.prototype, 'admits', () => false);
  // eslint-disable-next-line @typescript-eslint/unbound-method -- the spy passes `this` on
  const submissions = t.capture(Router.prototype, 'submit', Router.prototype.submit);
  await renew();
  t.equal(admissions().length, 0);
  t.strictSame(new Set(submissions().map(({ args: [operation] }) => operation.lane)), new Set(['direct']));
  admissions.restore();
  submissions.restore();
}

async function loseResponse(t: Test, write: () => Promise<unknown>): Promise<void> {
  world.dropResponses('holder');
  await assertRejects(t, write(), { code: 'UNDETERMINED' });
  world.cluster.net.healAll();
}

async function storeClaimedMessage(kv: Kv) {
  const queue = kv.queue('jobs');
  const settings = queue.toConsumerSettings({ visibilityTimeout: ttl });
  const { client, layout, format } = settings;
  const { key, value: unclaimed } = must(queue.prepareMessage(1)()[0], 'a message');
  const value = format.encode(format.decode(unclaimed).message, true);
  const row = new MessageRow(client, layout, key, await client.set(key, value));
  return { settings, row, value, dueMs: layout.readDueMs(key) };
}

test('a gateway renews and settles a claim, even with an outdated receipt', async (t, kv) => {
  const { settings, row, dueMs } = await storeClaimedMessage(kv);
  const claims = new Claims(settings);
  const receipt = { id: row.id, failures: 0, dueMs, revision: row.revision };
  await underOverload(t, async () => {
    t.ok(await claims.renew(receipt));
    t.ok(await claims.renew(receipt));
    await claims.acknowledge(receipt);
    t.equal(await claims.renew(receipt), null);
  });
});

test('a consumer renews a claim after a renewal with an unknown outcome', async (t, kv) => {
  const { row, value, dueMs } = await storeClaimedMessage(kv);
  await loseResponse(t, () => row.move(dueMs + 1, value));
  await world.pass(ttl);
  await underOverload(t, async () => void t.ok(await row.move(dueMs + 2, value)));
});

test('a lock is renewed, and so is a lease that must read one of its entries', async (t, kv) => {
  const [lock, lease] = [await kv.lock('lock', { ttl }), await kv.lease({ ttl })];
  await kv.set('member', 1, { lease });
  await loseResponse(t, () => kv.set('member', 2, { lease }));
  await using other = await connect(world.options());
  await other.set('member', 3);
  await underOverload(t, () => world.pass(2 * ttl));
  t.strictSame([lock.signal.aborted, lease.signal.aborted], [false, false]);
});
