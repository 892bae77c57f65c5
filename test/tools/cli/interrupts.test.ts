import t from 'tap';
import { SkerryError } from '../../../src/client/index.js';
import { withOperatorAdvice } from '../../../src/tools/cli/interrupts.js';
import { startWholeCluster } from '../../placement/support/whole_cluster.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { ended } from './support/run_skerry.js';
import { spawn } from 'node:child_process';

const module = import.meta.resolve('../../../src/tools/cli/interrupts.js');

/** Runs a program that sends itself a signal while it waits forever. */
function interrupt(signal: NodeJS.Signals, call: string): ReturnType<typeof ended> {
  const program = `const { withAdvice, withOperatorAdvice } = await import('${module}');
    const wait = () => new Promise(() => { setInterval(() => {}, 1000); process.kill(process.pid, '${signal}'); });
    await ${call};`;
  return ended(spawn(process.execPath, ['--input-type=module', '-e', program], { stdio: 'pipe' }));
}

t.test('an interrupted wait names the next commands, and still ends by its signal', async (t) => {
  for (const sent of ['SIGINT', 'SIGTERM'] as const) {
    const { signal, stderr } = await interrupt(sent, `withAdvice({ work: 'the drain', wait: 'a', cancel: 'b' }, wait)`);
    t.equal(signal, sent);
    t.equal(stderr, 'interrupted; this does not cancel the drain\nto wait: skerry a\nto cancel: skerry b\n');
  }
  const after = await interrupt('SIGINT', `withAdvice({ work: 'it', wait: 'a' }, async () => {}).then(wait)`);
  t.strictSame([after.signal, after.stderr], ['SIGINT', ''], 'work that has ended gets no advice');
});

t.test("it names a shard's operator, or says how to find it", async (t) => {
  for (const [operators, advice] of [
    [`[{ operatorId: 52, source: 'admin' }]`, /skerry operator wait 52\n.*skerry operator cancel 52\n/],
    [`[{ operatorId: 52, source: 'checker' }]`, /skerry shard show 7\n$/],
    ['Promise.reject(new Error())', /skerry shard show 7\n$/],
    ['new Promise(() => {})', /skerry shard show 7\n$/],
  ] as const) {
    const call = `withOperatorAdvice({ listOperators: async () => ${operators} }, 7, wait)`;
    const { signal, stderr } = await interrupt('SIGINT', call);
    t.equal(signal, 'SIGINT');
    assertMatch(t, stderr, advice, operators);
  }
});

t.test('the rejection of a repeated move names the commands for the running operator', async (t) => {
  const { admin, store } = await startWholeCluster(t, { stores: 4, placements: 1 });
  await admin(async (client) => {
    const [status] = await client.listShards();
    const { shardId = 0, replicas = [] } = status?.route?.shard ?? {};
    const toStoreId = 1 + 2 + 3 + 4 - replicas.reduce((sum, { storeId }) => sum + storeId, 0);
    const move = { shardId, fromStoreId: replicas[1]?.storeId ?? 0, toStoreId, wait: false };
    const { operatorId } = await client.moveReplica(move);
    // The copy cannot finish, so the operator keeps running.
    [0, 1, 2, 3]
      .map(store)
      .find(({ storeId }) => storeId === toStoreId)
      ?.kill();
    await assertRejects(
      t,
      withOperatorAdvice(client, shardId, () => client.moveReplica(move)),
      {
        name: SkerryError.name,
        code: 'FAILED_PRECONDITION',
        details: { reason: 'OPERATOR_RUNNING' },
        message: new RegExp(`skerry operator wait ${operatorId}.*skerry operator cancel ${operatorId}`),
      },
    );
  });
});
