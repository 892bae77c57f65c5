import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { assert } from '../src/base/assert.js';
import { connect, type Kv } from '../src/client/index.js';
import { KeyCodec } from '../src/client/kv/key_codec.js';
import { startLocalCluster } from '../src/tools/local_cluster/local_cluster.js';
import { keepOutstanding, loadFigures, repeat } from './support/drive.js';
import { type Report, showFigure } from './support/report.js';
import { workload } from './support/workload.js';

const specs = {
  callers: { kind: 'integer', about: 'concurrent callers', default: 64, min: 1, max: 4_096 },
  rounds: { kind: 'integer', about: 'rounds of writes', default: 5, min: 0, max: 1_000 },
  seconds: { kind: 'number', about: 'seconds per case and round', default: 2, min: 0.1, max: 3_600 },
  splits: {
    kind: 'text',
    about: 'allow splits, which can favor either writer',
    default: 'no',
    among: ['yes', 'no'],
  },
  documents: { kind: 'integer', about: 'documents of the build', default: 500_000, min: 0, max: 100_000_000 },
} as const;

const writtenKeys = 10_000;
const warmupRounds = 2;
const buildParts = 5;
const indexes = { byEmail: { on: ['email'], unique: true }, byTeam: { on: ['team', 'joinedAt'] } } as const;
/** With these bounds, the documents and each index of both writers have their own shards. */
const bounds = [['manualByEmail'], ['manualByTeam'], ['users'], ['users#indexes'], ['users#indexes', 2]];

type User = Record<'id' | 'joinedAt', number> & Record<'email' | 'team', string>;

/**
 * `npm run bench -- collections` compares the writes of a collection with a handwritten transaction that
 * maintains the same two indexes. It then builds a unique index, and reports the rate and the live memory of
 * the client for each fifth of the documents.
 */
export const run = workload('collections', specs, async (options, report) => {
  const cluster = await startLocalCluster({
    placementFlags: options.splits === 'yes' ? [] : ['--shards-per-store', '0'],
  });
  const createKeyspace = async (keyspace: string, splitKeys: Buffer[]): Promise<Kv> => {
    await cluster.withAdmin((admin) => admin.createKeyspace(keyspace, { splitKeys, wait: true }));
    return connect({ ...cluster.connection, keyspace });
  };
  try {
    const layouts = { whole: [], split: bounds.map((key) => KeyCodec.whole.encode(key)) };
    for (const [keyspace, splitKeys] of options.rounds === 0 ? [] : Object.entries(layouts)) {
      await using kv = await createKeyspace(keyspace, splitKeys);
      await using other = await createKeyspace(`${keyspace}-manual`, splitKeys);
      const users = await kv.collection('users', { key: 'id', indexes });
      const writers = Object.entries({ collection: (user: User) => users.set(user), handwritten: saveByHand(other) });
      for (let round = -warmupRounds; round < options.rounds; round++) {
        for (const [name, save] of writers.reverse()) {
          const write = (): Promise<unknown> => save(createUser(Math.floor(Math.random() * writtenKeys)));
          const driven = await keepOutstanding(options.callers, options.seconds, write);
          if (round >= 0) report.add(`${keyspace}, ${name}`, loadFigures(driven, 'writes'));
        }
      }
      const { median } = report.ratio(`${keyspace}, collection`, `${keyspace}, handwritten`, 'writes/s');
      report.note(`${keyspace}: the collection has ${showFigure(median)} of the handwritten rate`);
    }
    await using kv = await connect(cluster.connection);
    await measureBuild(kv, options.documents, report);
  } finally {
    await cluster.stop();
  }
});

function createUser(id: number): User {
  return { id, email: `${id}@example.com`, team: `team ${Math.floor(Math.random() * 100)}`, joinedAt: id };
}

function saveByHand(kv: Kv): (user: User) => Promise<unknown> {
  return (user) =>
    kv.transaction(async (tx) => {
      const [stored, owner] = await tx.getMany([
        ['manual', user.id],
        ['manualByEmail', user.email],
      ]);
      assert((owner?.value ?? user.id) === user.id, 'each user has its own address');
      const old = stored?.value as User | null;
      if (old !== null)
        tx.delete(['manualByEmail', old.email]).delete(['manualByTeam', old.team, old.joinedAt, old.id]);
      tx.set(['manualByEmail', user.email], user.id).set(['manualByTeam', user.team, user.joinedAt, user.id], user.id);
      tx.set(['manual', user.id], user);
    });
}

async function measureBuild(kv: Kv, total: number, report: Report): Promise<void> {
  setFlagsFromString('--expose-gc');
  const collectGarbage = runInNewContext('gc') as () => void;
  await repeat(total, 2_048, (id) => kv.set(['users', id], createUser(id)));
  let last = { documents: 0, atMs: performance.now() };
  await kv.collection('users', {
    key: 'id',
    indexes: { byEmail: indexes.byEmail },
    onProgress: ({ documents }) => {
      if (documents - last.documents < total / buildParts) return;
      const rate = ((documents - last.documents) * 1000) / (performance.now() - last.atMs);
      collectGarbage();
      const { heapUsed, rss } = process.memoryUsage();
      report.add(`build to ${documents}`, {
        'documents/s': rate,
        'heap MiB': heapUsed / 2 ** 20,
        'RSS MiB': rss / 2 ** 20,
      });
      last = { documents, atMs: performance.now() };
    },
  });
  assert((await kv.count({ prefix: ['users#indexes', 1] })) === total, 'the index has every document');
}
