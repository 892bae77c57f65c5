import t from 'tap';
import { type Exception, exploreHistories, type Subject } from './histories.js';
import { connectStores, Server } from './servers.js';

/** Each further step takes about six times as long. The job `random` explores 7. */
const depth = Number(process.env['HISTORY_STEPS'] ?? 5);

for (const subject of ['store', 'member'] satisfies Subject[]) {
  await t.test(`in ${depth} steps, a ${subject} is refused if and only if a witness exposes a copy`, async (t) => {
    const { states, refused, exceptions, violations } = await exploreHistories(subject, depth);
    t.comment(`${states} states, with the exceptions ${[...exceptions].join(', ')}`);
    t.strictSame([...violations], []);
    t.strictSame([...refused].sort(), subject === 'store' ? ['disk', 'image', 'memory'] : ['disk', 'memory']);
    t.ok(exceptions.has('unwitnessed' satisfies Exception), 'some histories have no witness');
  });
}

await t.test('a peer exposes a reverted process that has outgrown its record with the help of another', async (t) => {
  const start = (logId: string) => Server.start({ logId, syncedSequence: 0, files: {} }, 1);
  const snapshot = await start('one');
  const [, witness] = await connectStores(await snapshot.write(5), await start('three'), 1, 3);
  const [admitted, , isAdmitted] = await connectStores(await snapshot.write(50), await start('two'), 1, 2);
  const [reverted, , isConnected] = await connectStores(admitted, witness, 1, 3);
  t.strictSame([isAdmitted, isConnected, reverted.isRefused], [true, false, true]);
});
