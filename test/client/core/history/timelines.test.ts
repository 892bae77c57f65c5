import t, { type Test } from 'tap';
import { must } from '../../../../src/base/assert.js';
import { connect, type Kv } from '../../../../src/client/index.js';
import type { StoreMachine } from '../../../../src/testing/machines/store_machine.js';
import { assertMatch, assertRejects } from '../../../support/assertions.js';
import { SimWorld } from '../../support/sim_world.js';
import { cursorNow, dayMs, describe, mergeFirstTwo, split, take, until, withAdmin } from './support.js';

const expired = { code: 'FAILED_PRECONDITION', details: { reason: 'CURSOR_EXPIRED' }, message: /restore.*snapshot/ };
const recoveryConfirmation = 'I accept that acknowledged writes may be lost';

/** Runs a test in a cluster of its own, with two shards that keep a history. */
async function run(t: Test, body: (rig: ReturnType<typeof createRig>) => Promise<void>): Promise<void> {
  const world = await SimWorld.start({ splitKeys: ['m'] });
  const rig = createRig(world);
  await world.resolve(rig.use((kv) => kv.raw.history.setRetention(dayMs)));
  await world.clock.resolve(body(rig), 3_600_000);
  t.teardown(() => world.cluster.machines.forEach((machine) => machine.kill()));
}

function createRig(world: SimWorld) {
  const { stores } = world.cluster;
  const use = async <T>(work: (kv: Kv) => Promise<T>): Promise<T> => {
    await using kv = await connect({ ...world.options(), timeoutMs: 60_000 });
    return await work(kv);
  };
  const boot = async (machines: readonly StoreMachine[]): Promise<void> => {
    for (const machine of machines) machine.boot();
    await until(world, () => machines.every(({ state }) => state === 'running'));
  };
  /** Copies the stores' disks, and returns the function that stops the stores and puts the copies back. */
  const copyDisks = (): ((name: string) => void) => {
    const copies = stores.map((machine) => machine.copyStorage());
    return (name) => {
      for (const [at, machine] of stores.entries()) {
        machine.kill();
        machine.restoreStorage(must(copies[at], 'a copy'));
        machine.acceptRestore = name;
      }
    };
  };
  /** Writes a key, checks that it is the next change after a cursor, and returns the cursor after it. */
  const follow = (after: string, key: string, range = {}): Promise<string> =>
    use(async (kv) => {
      await kv.set(key, 1);
      const feed = kv.changes(range, { after, timeoutMs: 60_000 });
      const { changes, cursor } = await take(feed, 1).finally(() => feed.return?.());
      if (changes.map(describe).join() !== `${key}=1`) throw new Error(`got ${changes.map(describe).join()}`);
      return cursor;
    });
  const timeline = (): Promise<number | null> => use(async (kv) => (await kv.raw.history.status()).timeline);
  return { world, stores, use, boot, copyDisks, follow, timeline };
}

t.test('a lease ends if a restore has lost its entry, but not if a client deletes one', (t) =>
  run(t, ({ world, stores, use, boot, copyDisks }) =>
    use(async (kv) => {
      const ttl = 400_000;
      const [older, newer] = [await kv.lease({ ttl }), await kv.lease({ ttl })];
      await kv.set('kept', 1, { lease: older });
      await world.pass(5_000);
      const restore = copyDisks();
      await kv.set('lost', 1, { lease: newer });
      restore('monday');
      await boot(stores);
      await world.pass(ttl / 2);
      assertMatch(t, newer.signal.reason, { code: 'ABORTED', message: /has lost an entry.*restore/ });
      await world.pass(ttl);
      t.equal(await use((other) => other.delete('kept')), true);
      await world.pass(ttl / 2);
      t.equal(older.signal.aborted, false);
    }),
  ),
);

t.test('a restore expires cursors and revisions, and two restores of one copy differ', (t) =>
  run(t, async ({ stores, use, boot, copyDisks, follow, timeline }) => {
    const restore = copyDisks();
    const cursor = await follow(await use(cursorNow), 'lost');
    const revision = await use((kv) => kv.set('lost too', 1));
    const timelines = [await timeline()];
    restore('monday');
    await boot(stores);
    for (const after of [cursor, revision]) await assertRejects(t, follow(after, 'a'), expired);
    const second = await follow(await use(cursorNow), 'b');
    timelines.push(await timeline());
    restore('monday');
    await boot(stores);
    await assertRejects(t, follow(second, 'c'), expired);
    t.equal(new Set([...timelines, await timeline()]).size, 3);
  }),
);

t.test('a cursor expires although the lost revisions were ahead of the clock', (t) =>
  run(t, async ({ world, stores, use, boot, copyDisks, follow }) => {
    const restore = copyDisks();
    const start = await use(cursorNow);
    const aheadUs = 1_000_000 * 3_600;
    for (const { store } of world.cluster.running()) {
      for (const machine of store.replicas.machines()) machine.state.clock.advancePast(machine.revision + aheadUs);
    }
    await use((kv) => kv.raw.history.closeRevision());
    const cursor = await use(cursorNow);
    t.not(cursor, start);
    restore('monday');
    await boot(stores);
    await assertRejects(t, follow(cursor, 'a'), expired);
  }),
);

t.test('a restore of a copy that was taken right after a restore starts another timeline', (t) =>
  run(t, async ({ stores, boot, copyDisks, timeline }) => {
    copyDisks()('monday');
    await boot(stores);
    const first = await timeline();
    copyDisks()('tuesday');
    await boot(stores);
    t.not(await timeline(), first);
  }),
);

t.test('after a restore, cursors survive a late store, failovers, splits, merges, moves and restarts', (t) =>
  run(t, async ({ world, stores, use, boot, copyDisks, follow, timeline }) => {
    copyDisks()('monday');
    await boot(stores.slice(0, 2));
    const [started, low] = [await timeline(), { end: 'c' }];
    // No key of this range is written, so its cursor stays at the start of its timeline.
    const idle = await use((kv) => cursorNow(kv, low));
    let cursor = await use(cursorNow);
    const added = world.cluster.newStore('store-4:1');
    t.teardown(() => added.kill());
    const events = {
      'a late store': () => boot(stores.slice(2)),
      'a merge': () => mergeFirstTwo(world),
      'a split': () => split(world, 'f'),
      failovers: async () => {
        for (const machine of stores) {
          machine.kill();
          await world.pass(5_000);
          await boot([machine]);
        }
      },
      'a move': async () => {
        await boot([added]);
        await withAdmin(world, (admin) => admin.drainStore(1));
        const count = (): number => [...(added.store?.replicas.machines() ?? [])].filter((one) => one.hasRows).length;
        await until(world, () => count() === 2, 300_000);
      },
      'a power cut': async () => {
        for (const machine of [...stores, added]) machine.powerCut();
        await boot([...stores, added]);
      },
    };
    for (const [name, event] of Object.entries(events)) {
      await event();
      cursor = await follow(cursor, `x ${name}`);
      t.equal(await timeline(), started, name);
    }
    await follow(idle, 'a', low);
    const listed = must(added.store, 'a store').replicas.machines();
    t.ok(
      [...listed].every(({ state }) => state.timelines.length > 0),
      'snapshots carry the timelines',
    );
  }),
);

t.test('a restored follower makes its leader start one timeline', (t) =>
  run(t, async ({ world, stores, boot, timeline }) => {
    const leaders = world.shardIds().map((shardId) => world.leaderOf(shardId));
    const follower = must(
      stores.find((machine) => !leaders.includes(machine)),
      'a store that leads nothing',
    );
    follower.kill();
    follower.acceptRestore = 'monday';
    await boot([follower]);
    await world.pass(5_000);
    const started = await timeline();
    t.not(started, 0);
    must(leaders[0], 'a leader').kill();
    await world.pass(10_000);
    t.equal(await timeline(), started);
  }),
);

t.test('a shard recovery starts a timeline', (t) =>
  run(t, async ({ world, stores, use, follow, timeline }) => {
    const cursor = await follow(await use(cursorNow), 'a');
    const dead = stores.slice(1).map((machine) => (machine.kill(), machine.storeId));
    await world.pass(60_000);
    await withAdmin(world, async (admin) =>
      admin.applyRecovery(dead, (await admin.planRecovery(dead)).planId, recoveryConfirmation, { wait: true }),
    );
    await assertRejects(t, follow(cursor, 'b'), expired);
    t.not(await timeline(), 0);
    await follow(await use(cursorNow), 'c');
  }),
);
