import t from 'tap';
import { codecs, connect } from '../../../src/client/index.js';
import { exitCodes } from '../../../src/tools/cli/command_errors.js';
import { clusterFor } from '../../cluster/support.js';
import { assertMatch } from '../../support/assertions.js';
import { runHosted } from './support/run_hosted.js';

t.test('skerry queue', async (t) => {
  const cluster = await clusterFor(t, { stores: 1 });
  await cluster.withAdmin((admin) => admin.createKeyspace('default', { replicas: 1, wait: true }));
  await using kv = await connect(cluster.connection);
  const run = (...args: string[]) => runHosted(['queue', ...args], { env: { SKERRY_PLACEMENT: cluster.placement } });
  const json = async (...args: string[]): Promise<unknown> =>
    JSON.parse(String((await run(...args, '--output', 'json')).stdout));
  assertMatch(t, await run('list'), { code: 0, stderr: /no queue of keyspace default has messages.*--keyspace/ });
  for (const args of [['show'], ['retry', '--all'], ['delete', '--all']]) {
    assertMatch(t, await run(...args, 'emials'), {
      code: 0,
      stderr: /has no messages in keyspace default.*queue list/,
    });
  }
  const emails = kv.queue('emails');
  const first = await emails.enqueue({ to: 'ada' });
  const delayed = await emails.enqueue('later', { delay: 3_600_000 });
  const dead = await emails.deadLetters.enqueue('\x1b[31mred');
  await kv.at('tenant', 7).typed(codecs.v8).queue('jobs').deadLetters.enqueue(1n);

  assertMatch(t, await json('list'), [
    { name: 'emails', messages: 2, oldest: { id: first }, deadLetters: 1 },
    { name: '["tenant", 7, "jobs"]', messages: 0, oldest: null, deadLetters: 1 },
  ]);
  t.match(String((await run('list')).stdout), /QUEUE +MESSAGES +OLDEST DUE +DEAD LETTERS\nemails +2 /);
  assertMatch(t, await json('show', 'emails'), [
    { id: first, state: 'due', attempt: 1, value: '{"to":"ada"}' },
    { id: delayed, state: 'delayed' },
  ]);
  t.match((await run('show', 'emails', '--limit', '1')).stderr, /first 1 of 2 messages/);
  const shown = String((await run('show', 'emails', '--dead')).stdout);
  t.ok(shown.includes(dead) && !shown.includes('\x1b'), shown);

  assertMatch(t, await run('delete', 'emails'), { code: exitCodes.usage, stderr: /ids of messages or --all/ });
  assertMatch(t, await run('delete', 'emails', first, '--all'), { code: exitCodes.usage });
  assertMatch(t, await run('delete', 'emails', 'x'), { code: exitCodes.usage, stderr: /32 hex digits/ });
  assertMatch(t, await run('delete', 'emails', dead), { code: exitCodes.notFound, stderr: /dead letters/ });
  t.strictSame(await json('retry', 'emails', dead), { retried: 1 });
  t.strictSame(await json('retry', 'emails', delayed, '--from', 'emails'), { retried: 1 });
  t.strictSame(await json('retry', '["tenant",7,"jobs"]', '--all'), { retried: 1 });
  t.strictSame(await json('delete', 'emails', first), { deleted: 1 });
  assertMatch(
    t,
    await json('show', 'emails'),
    [dead, delayed].map((id) => ({ id, state: 'due' })),
  );
  t.strictSame(await json('delete', 'emails', '--all'), { deleted: 2 });
  assertMatch(t, await json('list'), [{ messages: 1, deadLetters: 0 }]);
});
