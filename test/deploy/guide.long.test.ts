import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { missingForNamespaces } from '../cluster/faults/namespace_network.js';
import { eventually } from '../cluster/support.js';
import { Projects } from '../packages/projects.js';
import { blocks, readBlocks } from '../support/pages.js';
import { runSetupCommand } from '../support/setup_command.js';
import { Machines, workstation } from './machines.js';

/* Runs the code blocks of deploy/README.md unchanged and in order, up to the section about containers. */

const guide = readBlocks('deploy/README.md');
const steps = guide.slice(
  0,
  guide.findIndex(({ code }) => code.includes('docker compose')),
);
const findCode = (words: string): string =>
  must(
    guide.find(({ code }) => code.includes(words)),
    words,
  ).code;
const missing = missingForNamespaces();

t.test('the deployment guide', { skip: missing === null ? false : `NOT TESTED: ${missing}` }, async (t) => {
  let machines = new Machines();
  const projects = new Projects();
  t.teardown(async () => {
    await machines.close();
    projects.remove();
  });
  for (const address of [workstation, ...[1, 2, 3, 4, 5].map((n) => `10.0.0.${n}`)]) await machines.add(address);
  const home = machines.findHome(workstation);
  const [client = ''] = await projects.pack();
  const packArguments = ['scripts/pack_server.js', join(projects.root, 'packed')];
  const packed = await runSetupCommand(process.execPath, packArguments, { cwd: packageRoot });
  const server = must(/^\S+\.tar\.gz$/m.exec(packed)?.[0], 'the server package');
  copyFileSync(server, join(home, basename(server)));

  /** Each script gets a new shell, with the variables that the guide has exported so far. */
  let exported = '';
  const run = (script: string): Promise<string> => machines.run(workstation, `${exported}\n${script}`);
  const takeStep = (words: string): string => {
    const { code } = must(steps.shift(), 'another code block');
    if (!code.includes(words)) throw new Error(`the next code block lacks "${words}":\n${code}`);
    return code;
  };
  const follow = async (words: string): Promise<string> => {
    const code = takeStep(words);
    const output = await run(code);
    exported += code.match(/^export .*\n/gm)?.join('') ?? '';
    t.pass(words);
    return output;
  };
  const query = async <T>(command: string): Promise<T> => JSON.parse(await run(`skerry ${command} --output json`)) as T;
  const install = (address: string, folder: string): Promise<string> =>
    machines.run(address, `/opt/skerry/bin/skerry deploy install ${folder}`);

  await follow('tar -xf');
  const addon = readFileSync(join(home, 'skerry/dist/native/accelerator.node'), 'latin1');
  t.notOk(addon.includes('GLIBCXX_3'), 'the accelerator does not need the libstdc++ of its compiler');
  await follow('deploy prepare');
  await follow('deploy install');
  t.match(await follow('kv get'), /^hello/m);
  const stores = await query<{ accelerated: boolean }[]>('store list');
  t.strictSame(
    stores.map(({ accelerated }) => accelerated),
    [true, true, true],
  );
  t.match(await run('skerry cluster health'), /^(healthy|sound)$/m);
  t.equal(await machines.run('10.0.0.1', 'find /etc/skerry ~ -name "*-key.pem" -perm /o=r -o -name ca-key.pem'), '');

  const folder = join(home, 'cluster/machines/10.0.0.1');
  await t.rejects(install('10.0.0.2', folder), /10\.0\.0\.1 is not an address of this machine.*nothing was installed/);
  await machines.run('10.0.0.1', `echo '# edited' >> /etc/skerry/store.yaml; cp -r ${folder} part; rm part/store.yaml`);
  await t.rejects(install('10.0.0.1', 'part'), /store\.yaml is missing or empty.*copy the folder again/);
  t.match(await install('10.0.0.1', folder), /^kept \/etc\/skerry\/store\.yaml.*\n10\.0\.0\.1 is installed.*\n$/);
  await run('skerry deploy prepare --dir other 10.0.0.1 10.0.0.2 10.0.0.3');
  await t.rejects(install('10.0.0.1', join(home, 'other/machines/10.0.0.1')), /is another key.*nothing was installed/);

  await follow('--users web');
  await run(
    `mkdir -p node_modules/skerry-client; tar -C node_modules/skerry-client --strip-components 1 -xf ${client}`,
  );
  writeFileSync(join(home, 'app.mjs'), takeStep('connect({ profile'));
  t.match(await run('node app.mjs'), /item: 'tea'/);

  await follow('--stores 4');
  for (const [language, file] of Object.entries({ ts: 'move.mts', python: 'move.py', bash: 'move.sh' })) {
    writeFileSync(join(home, file), must(blocks('docs/replicas.md', language)[0], 'an example'));
  }
  const tools = join(packageRoot, '.build/tools');
  const moves = await run(`PATH=$PATH:${tools}/bin; PATH=${tools}/python/bin:$PATH\n${takeStep('move.mts')}`);
  t.match(moves, /^(moved shard 1 from store \d to store \d\n){3}$/);

  await follow('backup create');
  await run('skerry kv set --keyspace orders greeting changed');
  t.match(await follow('--as orders_check'), /^hello/m);
  t.match(await follow('keyspace drop orders --confirm'), /^hello/m);

  const readSerial = (): Promise<string> =>
    run(`cd cluster/users/admin
      openssl s_client -connect 10.0.0.4:4100 -CAfile ca.pem -cert user-admin.pem -key user-admin-key.pem < /dev/null |
        openssl x509 -noout -serial`);
  const oldSerial = await readSerial();
  // The guide's steps for a leaked key.
  await run(`cp -r cluster/users/web leaked
    cat cluster/users/web/user-web.pem >> cluster/ca/revoked.pem; rm cluster/users/web/user-web-key.pem`);
  await follow('--renew');
  await eventually('the renewed certificate', async () => ((await readSerial()) === oldSerial ? null : true));
  const withLeakedKey = 'skerry --profile-file leaked/profile.json --timeout 3s kv get --keyspace orders greeting';
  await eventually('the revocation', async () => ((await run(`${withLeakedKey} || true`)) === '' ? true : null));

  await machines.kill('10.0.0.3');
  t.match(await run('node app.mjs'), /item: 'tea'/, 'the cluster serves without one machine');
  const waitForNewMember = (): Promise<true> =>
    eventually('the new member', async () =>
      /10\.0\.0\.5:4000 +voter/.test(await run('skerry placement member list')) ? true : null,
    );
  await follow('--replace');
  await waitForNewMember();
  await follow('store remove');
  await run('skerry kv set --keyspace orders greeting changed');
  t.match(await run(findCode('keyspace drop orders --confirm')), /^hello/m);
  t.match(await run('node app.mjs'), /item: 'tea'/, 'the application can use the restored keyspace');
  t.strictSame(steps, [], 'every code block has run');

  // The whole cluster is lost. In the new one, 10.0.0.3 is a mistake for 10.0.0.5.
  const saved = join(projects.root, 'saved');
  await run(`mkdir ${saved}; cp -r backups backup.key skerry-server-*.tar.gz ${saved}`);
  await machines.close();
  machines = new Machines();
  for (const address of [workstation, '10.0.0.1', '10.0.0.2', '10.0.0.5']) await machines.add(address);
  await run(`cp -r ${saved}/* .\n${findCode('tar -xf')}${findCode('deploy prepare')}`);
  await t.rejects(run(findCode('deploy install')), /10\.0\.0\.2 is installed/);
  await run(findCode('--replace'));
  await waitForNewMember();
  await run('skerry cluster wait --stores 3');
  await run('skerry backup restore --from backups --encryption-key-file backup.key --access');
  await run('skerry deploy prepare --users web');
  t.equal(await run('skerry --profile-file cluster/users/web/profile.json kv get --keyspace orders greeting'), 'hello');
});
