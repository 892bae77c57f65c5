import t from 'tap';
import { Prng } from '../../../src/base/prng.js';
import { sleep } from '../../../src/base/runtime.js';
import { type AdminClient, type ClientMutation, type SkerryClient, SkerryError } from '../../../src/client/index.js';
import { shardsOf } from '../../cluster/support.js';
import { firstSeed, listSeeds } from '../../support/seeds.js';
import { salvageAndRead } from './support/backups.js';
import { CrashableCluster } from './support/crashed_cluster.js';
import { testDirectory } from '../../support/test_directory.js';

/**
 * A simulated cluster loses its power at a random instant, while clients write across shards and the shards
 * split, merge and move. SEED and SEED_COUNT select the runs.
 */
const seeds = listSeeds(5);
const letters = ['b', 'f', 'k', 'p', 'u'];
const writers = [0, 1, 2];

type Change = 'split' | 'merge' | 'move';
/** The kinds of changes that have succeeded, in any seed. */
const succeeded = new Set<Change>();

/** Requests one split, merge or move. The request may fail, for example if the shard has just changed. */
async function reshape(admin: AdminClient, prng: Prng): Promise<Change> {
  const shards = (await shardsOf(admin, 'bank')).flatMap(({ route }) => route?.shard ?? []);
  const at = prng.int(0, shards.length - 1);
  const { shardId = 0, replicas = [] } = shards[at] ?? {};
  const targetShardId = (shards[at + 1] ?? shards[at - 1])?.shardId ?? 0;
  const fromStoreId = replicas[0]?.storeId ?? 0;
  const toStoreId = [1, 2, 3, 4].find((id) => replicas.every(({ storeId }) => storeId !== id)) ?? 0;
  const splitKey = Buffer.from(letters[prng.int(1, letters.length - 1)] ?? '');
  const choice = prng.random();
  if (choice < 0.5) return admin.splitShard({ shardId, splitKey, wait: true }).then(() => 'split');
  if (choice < 0.8) return admin.mergeShards({ shardId, targetShardId, wait: true }).then(() => 'merge');
  return admin.moveReplica({ shardId, fromStoreId, toStoreId, wait: true }).then(() => 'move');
}

/** Writes in a transaction that has read a range, so that the crash also leaves range locks behind. */
function writeAfterScan(client: SkerryClient, mutations: readonly ClientMutation[]): Promise<unknown> {
  return client.transaction(async (tx) => {
    await tx.count({ start: 'g', end: 'k0' });
    for (const mutation of mutations) tx.add(mutation);
  });
}

function ignoreTyped(error: unknown): void {
  if (!(error instanceof SkerryError)) throw error;
}

/** Few merges finish before the crash, so up to this many further seeds run until every change has occurred. */
const furtherSeedsMax = 10;
const countSeeds = (): number => seeds.length + (succeeded.size < 3 ? furtherSeedsMax : 0);

for (let seed = firstSeed; seed < firstSeed + countSeeds(); seed++) {
  await t.test(`seed ${seed}: every acknowledged write is salvaged, and none is torn`, async (t) => {
    const prng = new Prng(seed);
    const cluster = await CrashableCluster.start(seed, 4);
    await cluster.createKeyspace('bank', { splitKeys: ['k'], replicas: 3 });
    const acknowledged = writers.map(() => 0);
    const started = writers.map(() => 0);
    const clients = [];
    for (const writer of writers) clients.push({ writer, client: await cluster.client('bank') });
    const admin = await cluster.clock.resolve(cluster.admin());
    // The rows of the change log must not end up in the backup.
    const { history } = await cluster.client('bank');
    if (seed % 3 !== 0) await cluster.clock.resolve(history.setRetention(3_600_000));
    const { runtime } = cluster.connection();
    const state = { isRunning: true };
    // Each writer sets one key per letter to the same number, atomically.
    for (const { writer, client } of clients) {
      void (async () => {
        for (let number = 1; state.isRunning; number++) {
          started[writer] = number;
          const mutations = letters.map(
            (letter) => ({ type: 'set', key: `${letter}${writer}`, value: String(number) }) as const,
          );
          const written = writer === 0 ? writeAfterScan(client, mutations) : client.write({ mutations });
          await written.then(() => (acknowledged[writer] = number), ignoreTyped);
          await sleep(runtime, prng.int(0, 30));
        }
      })();
    }
    void (async () => {
      while (state.isRunning)
        await reshape(admin, prng)
          .then((change) => succeeded.add(change), ignoreTyped)
          .then(() => sleep(runtime, 20));
    })();
    await cluster.clock.advance(prng.int(300, 2_000));
    // One store stops earlier, so that it misses splits and merges.
    if (seed % 2 === 0) cluster.stores[prng.int(0, 3)]?.powerCut();
    await cluster.clock.advance(prng.int(0, 1_500) + prng.random());
    state.isRunning = false;
    const parent = testDirectory(t);
    const { all, stores, placement } = await cluster.crash(parent);

    for (const directories of [all, [placement, ...stores.toSpliced(prng.int(0, 3), 1)]]) {
      const { entries, ranges, transactions } = await salvageAndRead(directories, parent);
      t.strictSame(
        ranges.filter(({ status }) => status !== 'complete'),
        [],
        `${directories.length - 1} stores suffice`,
      );
      t.equal(transactions.undetermined, 0);
      t.equal(Object.keys(entries['bank'] ?? {}).length, letters.length * writers.length);
      for (const writer of writers) {
        const [number = 0, ...others] = new Set(
          letters.map((letter) => Number(entries['bank']?.[`${letter}${writer}`] ?? 0)),
        );
        t.strictSame(others, [], 'all keys of a write have the same number');
        const [low = 0, high = 0] = [acknowledged[writer], started[writer]];
        t.ok(low > 0 && low <= number && number <= high, `${number} is from ${low} to ${high}`);
      }
    }
  });
}

t.test('shards have split, merged and moved before the crashes', async (t) => {
  t.strictSame([...succeeded].sort(), ['merge', 'move', 'split']);
});
