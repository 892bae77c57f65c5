import { stripVTControlCharacters } from 'node:util';
import type { Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { AdminClient } from '../../src/client/index.js';
import { placementPort, sampleShards } from '../../src/tools/cli/playground/limits.js';
import { eventually, isSettled, leaderOf, shardsOf, storesOf } from '../cluster/support.js';
import { assertMatch } from '../support/assertions.js';
import { blocks } from '../support/pages.js';
import { readTranscript, removeSlowStoreWarnings } from '../support/transcripts.js';
import type { Projects } from './projects.js';
import { writeExamples } from './readme_programs.js';
import { startTour } from './tour.js';

/** The limit of `node_modules`, as `du` counts it. Later versions of Node.js also get the second binding. */
const installedMiBMax = 140;
const secondBinding = '@harperfast';

/** Removes what differs between two tours: the ids, and which shard is in which row. */
function toShape(line: string): string {
  return line
    .replace(/(start|city\/\S+) to \S+/, 'RANGE')
    .replace(/--at \S+/, '--at KEY')
    .replace(/\b\d\d?(,\d)*\b(?!,\d)/g, 'ID')
    .replace(/\s+/g, ' ')
    .trim();
}

/** Runs the console blocks of a page in a terminal, and compares their output with that of the page. */
async function checkTranscripts(
  t: Test,
  page: string,
  runInTerminal: (script: string) => Promise<string>,
): Promise<void> {
  const steps = readTranscript(page);
  const commands = steps.map(({ command }) => command);
  t.ok(commands.length > 1, `${page} has commands`);
  // A command that fails prints its error, which the comparison shows.
  const printed = stripVTControlCharacters(await runInTerminal(`${commands.join(' && ')}; true`));
  const expected = steps.map(({ output }) => output).join('');
  t.equal(
    removeSlowStoreWarnings(printed.replaceAll('\r', '')).replace(/[ \t]+/g, ' '),
    expected.replace(/[ \t]+/g, ' '),
    `the output in ${page}`,
  );
}

/** Does what the README and the guide tell a new user, in a project that has installed the package. */
export async function checkFirstSteps(t: Test, projects: Projects, directory: string): Promise<void> {
  const run = (t: Test, [program = '', ...args]: readonly string[], placement = ''): Promise<string> =>
    projects.succeeds(t, directory, program, args, {
      SKERRY_PLACEMENT: placement,
      NO_COLOR: '1',
      npm_config_progress: 'false',
      npm_config_update_notifier: 'false',
    });
  const skerry = ['npx', '--no-install', 'skerry'];
  writeExamples(directory);

  await t.test('the installation is small', async (t) => {
    const mib = Number.parseInt(await run(t, ['du', '-sk', `--exclude=${secondBinding}`, 'node_modules'])) / 1024;
    t.ok(mib <= installedMiBMax, `it takes ${mib.toFixed(1)} MiB`);
  });

  await t.test('the embedded database keeps its data between runs, and the command reads it', async (t) => {
    for (const count of ['1n\n', '2n\n']) t.equal(await run(t, [process.execPath, 'embedded.mjs']), count);
    t.match(await run(t, [...skerry, '--database', 'data', 'kv', 'export']), /"starts"/);
  });

  await t.test('the playground and the commands that it suggests work as documented', async (t) => {
    const { text, placement, waitFor } = await startTour(t, directory, [...skerry, 'playground']);
    t.match(text, /scan --prefix city\/IS\/: 2000 cities/);
    t.match(text, /still have 50,000 keys/);
    t.equal(await run(t, [process.execPath, 'try.mjs'], placement), '1n\n');
    const admin = await AdminClient.connect({ placement, timeoutMs: 60_000 });
    t.teardown(() => admin.close());
    const shards = await eventually('the balancer rests', async () => {
      const found = await shardsOf(admin, 'default');
      return found.every(isSettled) ? found : null;
    });
    t.ok(shards.length > sampleShards, 'a shard was split');
    t.ok(new Set(shards.map(leaderOf)).size >= 3, 'the leaders are on different stores');
    t.equal(new Set(shards.flatMap(storesOf)).size, 4, 'no store is empty');

    const runInTerminal = (script: string): Promise<string> =>
      run(t, ['script', '-qec', script.replaceAll(`127.0.0.1:${placementPort}`, placement), '/dev/null'], placement);
    for (const page of ['README.md', 'docs/guide.md']) await checkTranscripts(t, page, runInTerminal);

    const [move = '', ...ids] = /npm exec -- skerry shard move-replica (\d+) --from (\d+) --to (\d+)/.exec(text) ?? [];
    const [shardId = 0, from = 0, to = 0] = ids.map(Number);
    await run(t, move.split(' '), placement);
    const stores = storesOf(await admin.getShard(shardId));
    t.strictSame([stores.includes(from), stores.includes(to)], [false, true], 'the replica has moved back');

    const findPid = (storeId: number): number =>
      Number(must(new RegExp(`pid ([1-9]\\d*), store id ${storeId}\\)`).exec(text)?.[1], 'the pid of a store'));
    const [pid, suggested = 0] = /kill -9 (\d+) +# store (\d+)/.exec(text)?.slice(1).map(Number) ?? [];
    t.equal(pid, findPid(suggested), 'the suggested process is that store');
    // Since the tour, the balancer or a slow mark may have moved all leaders away from the suggested store.
    const others = (await shardsOf(admin, 'default')).filter(({ route }) => route?.shard?.shardId !== shardId);
    const leaders = others.filter(isSettled).map(leaderOf);
    process.kill(findPid(leaders.includes(suggested) ? suggested : must(leaders[0], 'a leader')), 'SIGKILL');
    const printed = await waitFor(/RESULT\n/);
    const shapes = new Set(printed.split('\n').map(toShape));
    const documented = blocks('README.md', 'text').join('');
    assertMatch(t, documented, /Status: healthy[^]*kept its leader[^]*elected a new leader/);
    const missing = documented.split('\n').filter((line) => !shapes.has(toShape(line)));
    t.strictSame(missing, [], 'the playground has printed each line that the README shows', {
      missing,
      summaries: printed.match(/(Status:|It led).*/g),
    });
  });
}
