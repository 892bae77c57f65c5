import t, { type Test } from 'tap';
import { must } from '../../../../src/base/assert.js';
import { commandOpsMax } from '../../../../src/base/limits.js';
import { Prng } from '../../../../src/base/prng.js';
import { type OperationOptions, type SkerryClient, SkerryError } from '../../../../src/client/index.js';
import { SimWorld } from '../../support/sim_world.js';
import { furtherTest } from '../../../support/rounds.js';

/* One client's writes to a key are applied in call order, whether or not they use two-phase commit. */

const splitKeys = ['g', 'm', 't'];
const keys = ['a', 'e', 'h', 'n', 'z'];

async function start(t: Test): Promise<{ readonly world: SimWorld; readonly client: SkerryClient }> {
  const world = await SimWorld.start({ splitKeys });
  const client = await world.connect({ timeoutMs: 120_000 });
  t.teardown(() => client.close());
  return { world, client };
}

/** Writes atomically, and resolves with the revision. */
async function setAll(client: SkerryClient, written: readonly string[], value: string, options?: OperationOptions) {
  const result = await client.write({ mutations: written.map((key) => ({ type: 'set', key, value })) }, options);
  if (!result.ok) throw new Error('a write without checks was not applied');
  return result.revision;
}

/** Starts plain and atomic writes without awaiting them. Returns the revisions of each key, in call order. */
async function writeBursts(world: SimWorld, client: SkerryClient, isOver: () => boolean): Promise<number[][]> {
  const prng = new Prng(1);
  const revisions = keys.map((): Promise<number>[] => []);
  for (let calls = 0; calls < 120 || !isOver(); calls++) {
    const first = prng.int(0, keys.length - 1);
    const indexes = Array.from({ length: prng.int(1, 3) }, (_, at) => (first + at) % keys.length);
    const written = indexes.map((at) => must(keys[at], 'a key'));
    const revision = written.length === 1 ? client.set(written.join(), 'plain') : setAll(client, written, 'atomic');
    for (const at of indexes) revisions[at]?.push(revision);
    if (calls % 20 === 19) await Promise.race([revision, world.pass(300)]);
  }
  return Promise.all(revisions.map((list) => Promise.all(list)));
}

function assertAscending(t: Test, revisions: readonly number[][]): void {
  for (const [at, list] of revisions.entries()) {
    const overtaken = list.filter((revision, index) => revision <= (list[index - 1] ?? 0));
    t.strictSame(overtaken, [], `${list.length} writes to ${keys[at] ?? ''}`);
  }
}

furtherTest(t, 'plain and coordinated writes keep their order while locks make commits retry', async (t) => {
  const { world, client } = await start(t);
  const rival = await world.connect({ timeoutMs: 120_000 });
  t.teardown(() => rival.close());
  const over = new AbortController();
  const compete = async (): Promise<void> => {
    while (!over.signal.aborted) await setAll(rival, keys.toReversed(), 'rival');
  };
  const written = writeBursts(world, client, () => true).finally(() => over.abort());
  const [revisions] = await world.resolve(Promise.all([written, compete()]));
  t.ok((client.stats().failures.keyLocked ?? 0) > 0, 'commits have hit locks');
  assertAscending(t, revisions);
});

t.test('they keep their order while splits and merges change which writes are coordinated', async (t) => {
  const { world, client } = await start(t);
  const admin = await world.resolve(world.cluster.admin());
  t.teardown(() => admin.close());
  let isOver = false;
  const reshape = async (): Promise<void> => {
    await admin.splitShard({ shardId: must(world.shardIds()[0], 'a shard'), splitKey: 'c', wait: true });
    const [, , targetShardId = 0, shardId = 0] = world.shardIds();
    await admin.mergeShards({ shardId, targetShardId, wait: true });
    isOver = true;
  };
  const [revisions] = await world.resolve(Promise.all([writeBursts(world, client, () => isOver), reshape()]));
  assertAscending(t, revisions);
});

t.test('a coordinated write that is aborted at any point is not applied after the next write', async (t) => {
  const { world, client } = await start(t);
  const outcomes = new Set<string>();
  for (let stepsBeforeAbort = 0; !outcomes.has('applied'); stepsBeforeAbort++) {
    const abort = new AbortController();
    const first = setAll(client, keys, 'aborted', { signal: abort.signal }).then(
      () => 'applied',
      (error: unknown) => {
        if (!(error instanceof SkerryError) || error.code !== 'ABORTED') throw error;
        return error.details['maybeApplied'] === true ? 'unknown' : 'not applied';
      },
    );
    const next = Promise.all(keys.map((key) => client.set(key, 'next')));
    await world.clock.advance(stepsBeforeAbort / 2);
    abort.abort();
    outcomes.add(await world.resolve(first));
    await world.resolve(next.then(() => client.settled()));
    const values = await world.resolve(client.batchGet(keys));
    t.strictSame(new Set(values.map(String)), new Set(['next']), `aborted after ${stepsBeforeAbort / 2} ms`);
  }
  t.strictSame([...outcomes].sort(), ['applied', 'not applied', 'unknown']);
});

t.test('a write that is too large for one command is not overtaken', async (t) => {
  const { world, client } = await start(t);
  const many = Array.from({ length: commandOpsMax + 1 }, (_, at) => `a${at}`);
  const [large, plain] = await world.resolve(Promise.all([setAll(client, many, 'large'), client.set('a0', 'plain')]));
  t.ok(large < plain);
});
