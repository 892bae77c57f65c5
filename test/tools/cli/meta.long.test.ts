import t from 'tap';
import { exitCodes } from '../../../src/tools/cli/command_errors.js';
import { passStoreThrough, startMember } from '../../placement/support/running_members.js';
import { type Ended, runSkerry } from './support/run_skerry.js';
import { testDirectory } from '../../support/test_directory.js';

const directory = testDirectory(t);

t.test('skerry meta reads and writes the table of a running placement member', async (t) => {
  const member = await startMember(directory);
  t.teardown(() => member.stop());
  await passStoreThrough(member.server.address);
  const meta = (args: string[], input?: string): Promise<Ended> =>
    runSkerry(['meta', ...args], {
      env: { SKERRY_PLACEMENT: member.server.address },
      ...(input === undefined ? {} : { input }),
    });
  const json = (run: Ended): unknown => JSON.parse(run.stdout.toString());

  const set = await meta(['set', 'service/a', 'host:1', '--output', 'json']);
  // The table has one counter of versions, which placement's own records advance too.
  const { version } = json(set) as { version: number };
  t.strictSame(json(set), { key: 'service/a', version }, set.stderr);
  const second = json(await meta(['set', 'service/b', '--output', 'json'], 'from input')) as { version: number };
  t.ok(version >= 1 && second.version > version, 'versions rise');
  t.equal((await meta(['get', 'service/b'])).stdout.toString(), 'from input');
  t.equal((await meta(['get', 'service/b', '--stale'])).stdout.toString(), 'from input');
  const refused = await meta(['set', 'service/a', 'x', '--if-version', '7000']);
  t.match(refused.stderr, new RegExp(`version ${version}, but version 7000 was expected`));
  t.not(refused.code, exitCodes.ok);
  const list = await meta(['list', 'service/']);
  const table = `KEY +VERSION +VALUE\nservice/a +${version} +host:1\nservice/b +${second.version} +from input\n`;
  t.match(list.stdout.toString(), new RegExp(table));
  t.equal((await meta(['exists', 'service/a'])).stdout.toString(), 'true\n');
  t.strictSame(json(await meta(['delete', 'service/a', '--output', 'json'])), { key: 'service/a', existed: true });
  t.equal((await meta(['exists', 'service/a'])).code, exitCodes.notFound);
  const gone = await meta(['get', 'service/a']);
  t.equal(gone.code, exitCodes.notFound);
  t.equal(gone.stdout.length, 0);
});
