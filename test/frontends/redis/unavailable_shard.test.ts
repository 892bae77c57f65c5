import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { SkerryError } from '../../../src/client/index.js';
import { distinctSlots, keyRow } from '../../../src/frontends/redis/data/rows.js';
import { shardRespondedMsMax } from '../../../src/frontends/redis/limits.js';
import { PipelineQueue } from '../../../src/frontends/redis/pipeline_queue.js';
import { RedisError, type Reply } from '../../../src/frontends/redis/protocol/reply.js';
import { ShardProbes } from '../../../src/frontends/redis/shard_probes.js';
import type { SlotQueues, Task } from '../../../src/frontends/redis/slot_queues.js';
import { until } from '../../placement/support/running_members.js';
import { queuesFor, redisFor } from './support.js';

t.test('a pipeline that waits for an unavailable shard does not delay other connections', async (t) => {
  const { cluster, connect } = await redisFor(t, {}, 2);
  const client = await KeyspaceClient.connect({ ...cluster.connection, keyspace: 'redis', runtime: nodeRuntime() });
  const names = Array.from({ length: 100 }, (_, at) => `key:${at}`);
  const keysAt = (storeId: number): string[] =>
    names.filter((name) => client.leaderOf(keyRow(Buffer.from(name), 0)) === storeId);
  const [[before = '', after = '', afterScript = ''], [lost = '']] = [keysAt(1), keysAt(2)];
  client.close();
  const [waiting, scripting, other] = [connect(), connect(), connect()];
  await Promise.all([waiting, scripting, other].map((redis) => redis.ping()));
  const store = must(cluster.stores[1], 'the second store');
  await store.kill();
  const script = scripting.eval("return redis.call('set', KEYS[1], 1)", 1, `{${lost}}script`);
  await other.ping();
  const late = [script, scripting.set(afterScript, 'late')];
  const pipeline = waiting.pipeline().set(before, 'early').set(lost, 'late').set(after, 'late').exec();
  await until('the first write is applied', async () => (await other.get(before)) !== null);
  t.strictSame(await other.pipeline().getset(after, 1).getset(afterScript, 1).get(before).exec(), [
    [null, null],
    [null, null],
    [null, 'early'],
  ]);
  await store.start();
  // Whether these succeed depends on how long the restart takes.
  await Promise.allSettled([pipeline, ...late]);
  t.strictSame(await other.mget(after, afterScript), ['late', 'late']);
});

const timeout = new SkerryError('DEADLINE_EXCEEDED', 'timed out');
const isLost = (row: Buffer): boolean => row.includes('lost');

/** Every key with `lost` in its name is in a shard that times out once `state.isDown` is set. */
function withLostShard(state: { isDown: boolean; probes: number }): (client: KeyspaceClient) => KeyspaceClient {
  return (client) => {
    const transaction: KeyspaceClient['transaction'] = (body, options) =>
      options?.keys?.some((row) => isLost(row as Buffer)) === true
        ? ((state.isDown = true), Promise.reject(timeout))
        : client.transaction(body, options);
    const exists = async (row: Buffer): Promise<boolean> => {
      if (!isLost(row) || !state.isDown) return false;
      state.probes++;
      throw timeout;
    };
    return { transaction, exists, shardOf: (row: Buffer) => (isLost(row) ? 2 : 1) } as unknown as KeyspaceClient;
  };
}

type Queues = Pick<SlotQueues, 'submit' | 'probes'>;

/** The probes have a clock of their own, which advances only by `commandMs` for each finished command. */
async function startQueues(t: Test, state: { isDown: boolean; probes: number }, commandMs = 0): Promise<Queues> {
  const { queues, client } = await queuesFor(t, withLostShard(state));
  let nowMs = 0;
  const submit = (task: Task): void => {
    const settle: Task['settle'] = (reply) => {
      nowMs += commandMs;
      task.settle(reply);
    };
    queues.submit({ ...task, settle });
  };
  return { submit, probes: new ShardProbes(withLostShard(state)(client), { nowMs: () => nowMs }) };
}

/** Each command increments its key. */
async function sendPipeline(queues: Queues, id: number, names: readonly string[]): Promise<unknown[]> {
  const queue = new PipelineQueue(queues, nodeRuntime(), id);
  const replies = names.map((name) => {
    const keys = [Buffer.from(name)];
    const run: Task['run'] = async (found) => {
      const next = Number((await found.string(Buffer.from(name)))?.value ?? 0) + 1;
      found.setString(Buffer.from(name), Buffer.from(String(next)));
      return next;
    };
    return new Promise<Reply>((settle) =>
      queue.add({ keys, slots: distinctSlots(keys), run, settle }, keys, false, () => undefined),
    );
  });
  return (await Promise.all(replies)).map((reply) => (reply instanceof RedisError ? reply.message : reply));
}

for (const commandMs of [0, shardRespondedMsMax + 1]) {
  t.test(
    `only the commands for an unavailable shard fail, in one timeout, if others take ${commandMs} ms`,
    async (t) => {
      const state = { isDown: true, probes: 0 };
      const queues = await startQueues(t, state, commandMs);
      const failed = 'CLUSTERDOWN timed out';
      t.strictSame(await sendPipeline(queues, 1, ['a', 'lost', 'a', 'lost too', 'a']), [1, failed, 2, failed, 3]);
      t.equal(state.probes, 1);
    },
  );
}

t.test('a shard that fails after its probe does not fail the other commands of its batch', async (t) => {
  const queues = await startQueues(t, { isDown: false, probes: 0 });
  const replies = await Promise.all([sendPipeline(queues, 1, ['lost', 'a']), sendPipeline(queues, 2, ['a', 'b'])]);
  t.strictSame(
    [replies[0][0], [replies[0][1], replies[1][0]].sort(), replies[1][1]],
    ['CLUSTERDOWN timed out', [1, 2], 1],
  );
});
