import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import ts from 'typescript';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { Prng } from '../../src/base/prng.js';
import { AdminClient, connect, type Kv } from '../../src/client/index.js';
import { changeShard, clusterFor, eventually, reasonOf, shardId } from '../cluster/support.js';
import { firstSeed } from '../support/seeds.js';
import { type Member, type Members, movePoint, openMembers, runProgram } from './support/collection_program.js';
import { collect } from './support/command.js';
import { buildRelease, importEntry, requiresRelease } from './support/releases.js';

/* 50163e2a introduced collections. Its programs share them with current ones, during and after an upgrade. */

const release = '50163e2a';
const memberCount = 12;
const initialPoints = 100;
const writersPerClient = 2;
/** Each writer finishes this many rounds after each event. */
const roundsPerEvent = 3;

/** Compiles the program against the declarations of the package at `root`. */
function findTypeErrors(root: string): string[] {
  const path = join(packageRoot, 'test/compat/support/collection_program.ts');
  const text = readFileSync(path, 'utf8').replace('../../../src/', `${root}/dist/src/`);
  const options = { strict: true, skipLibCheck: true, module: ts.ModuleKind.NodeNext, types: ['node'] };
  const host = ts.createCompilerHost(options);
  host.readFile = (name) => (name === path ? text : ts.sys.readFile(name));
  const program = ts.createProgram([path], options, host);
  must(program.getSourceFile(join(root, 'dist/src/client/index.d.ts')), 'the declarations');
  return program.getSemanticDiagnostics(program.getSourceFile(path)).map((one) => ts.formatDiagnostic(one, host));
}

function createMember(id: number, email = `${id}@example.com`): Member {
  return { id, email, team: `team ${id % 3}`, joined: new Date(id * 1_000), points: initialPoints };
}

/** Moves points between the members of `ledger`, and competes for a few addresses in `guests`. */
class Writer {
  rounds = 0;
  readonly ended: Promise<void>;
  #isStopped = false;

  constructor(kv: Kv, seed: number) {
    this.ended = this.#run(kv, new Prng(seed));
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.ended;
  }

  async #run(kv: Kv, prng: Prng): Promise<void> {
    const [ledger, guests] = [await openMembers(kv, 'ledger'), await openMembers(kv, 'guests')];
    const drawId = (): number => prng.int(0, memberCount - 1);
    for (; !this.#isStopped; this.rounds++) {
      await movePoint(kv, ledger, drawId(), drawId());
      const guest = createMember(drawId(), `Guest${prng.int(0, 7)}@example.com`);
      const writes = [
        () => guests.set(guest),
        () => guests.update(guest.id, (old) => ({ ...(old ?? guest), email: guest.email, team: 'moved' })),
        () => guests.delete(guest.id),
      ];
      await must(writes[prng.int(0, 2)], 'a write')().catch((error: unknown) => {
        if (reasonOf(error) !== 'DUPLICATE') throw error;
      });
    }
  }
}

async function checkIndexes(t: Test, members: Members, what: string): Promise<Member[]> {
  const lists = [members.list(), members.index('byEmail').list(), members.index('byTeam').list()];
  const [listed = [], ...indexed] = await Promise.all(
    lists.map(async (list) => (await collect(list)).map(({ value }) => value).sort((a, b) => a.id - b.id)),
  );
  t.strictSame(indexed, [listed, listed], `the indexes of ${what} have its ${listed.length} documents`);
  t.equal(new Set(listed.map(({ email }) => email)).size, listed.length, `${what} has no address twice`);
  t.strictSame(await members.verify({ repair: false }), { missing: 0, stale: 0, violations: [] }, `verify() ${what}`);
  return listed;
}

await t.test(`a program of ${release} compiles with both releases`, requiresRelease(release), async (t) => {
  t.strictSame(findTypeErrors(await buildRelease(release)), [], release);
  t.strictSame(findTypeErrors(packageRoot), [], 'the current declarations');
});

await t.test(`a program of ${release} runs beside a current one`, requiresRelease(release), async (t) => {
  let root = await buildRelease(release);
  const library = await importEntry(root);
  const cluster = await clusterFor(t, { root: () => root });
  await cluster.createKeyspace('default');
  const options = { ...cluster.connection, timeoutMs: 60_000 };
  await using released = await library.connect(options);
  await using current = await connect(options);
  const admin = await AdminClient.connect(options);
  t.teardown(() => admin.close());

  const expected = await runProgram(released.at('released'));
  t.strictSame(await runProgram(current.at('current')), expected, 'both clients give the program the same results');
  // The definition gains the readings of the schema, which the released client keeps and ignores.
  const readAll = async (prefix: string): Promise<unknown[]> =>
    (await collect(current.at(prefix).list({}))).map(({ key, value, revision }) =>
      JSON.stringify(key) === '["members#indexes",0]'
        ? JSON.stringify(value, (name, item: unknown) => (['readings', 'nextId'].includes(name) ? undefined : item))
        : [key, value, revision],
    );
  const written = await readAll('released');
  await checkIndexes(t, await openMembers(current.at('released'), 'members'), 'the released collection');
  await checkIndexes(t, await openMembers(released.at('current'), 'members'), 'the current collection');
  t.strictSame(await readAll('released'), written, 'the current client changes no document, entry or index');

  const ledger = await openMembers(released, 'ledger');
  for (let id = 0; id < memberCount; id++) await ledger.set(createMember(id));
  const guests = await openMembers(current, 'guests');
  const clients = [released, current].flatMap((kv) => Array<Kv>(writersPerClient).fill(kv));
  const writers = clients.map((kv, at) => new Writer(kv, firstSeed * clients.length + at));
  const during = async (event: string, cause: () => Promise<unknown>): Promise<void> => {
    const passes = async (): Promise<void> => {
      await cause();
      const goals = writers.map(({ rounds }) => rounds + roundsPerEvent);
      await eventually(event, () => writers.every(({ rounds }, at) => rounds >= (goals[at] ?? 0)) || null);
    };
    await Promise.race([passes(), ...writers.map(({ ended }) => ended)]);
    t.pass(`all writers continue after ${event}`);
  };
  try {
    await during('their start', () => Promise.resolve());
    await during('clear() on the released servers', () => guests.clear());
    for (const splitKey of [
      ['guests', 6],
      ['guests#indexes', 2],
      ['ledger', 6],
    ]) {
      await during(`a split at ${splitKey.join()}`, () =>
        changeShard(
          admin,
          'default',
          (shards) => shards.at(-1),
          (shard) => admin.splitShard({ shardId: shardId(shard), splitKey, wait: true }),
        ),
      );
    }
    root = packageRoot;
    for (const server of [...cluster.placements, ...cluster.stores]) {
      await during(`the upgrade of ${server.name}`, () => server.restart());
    }
    const store = must(cluster.stores[0], 'a store');
    await during('clear() while a store is killed', () => Promise.all([guests.clear(), store.kill()]));
    await during('its return', () => store.start());
  } finally {
    await Promise.all(writers.map((writer) => writer.stop()));
  }

  for (const [name, kv] of Object.entries({ released, current })) {
    await checkIndexes(t, await openMembers(kv, 'guests'), `guests in the ${name} client`);
    const members = await checkIndexes(t, await openMembers(kv, 'ledger'), `ledger in the ${name} client`);
    const total = members.reduce((sum, { points }) => sum + points, 0);
    t.equal(total, memberCount * initialPoints, 'no point was lost');
  }
  t.strictSame(await runProgram(released.at('later')), expected, 'the released client works on the current servers');
  await guests.clear();
  t.strictSame(
    await checkIndexes(t, await openMembers(released, 'guests'), 'the cleared collection'),
    [],
    'it is empty',
  );
});
