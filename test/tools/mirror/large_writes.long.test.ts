import t from 'tap';
import { valueBytesMax } from '../../../src/base/limits.js';
import type { LoggedChange } from '../../../src/client/index.js';
import { transactionBytesMax } from '../../../src/client/limits.js';
import { MirrorRole } from '../../../src/gen/skerry/v1/mirror.js';
import { batchKeysMax, rangeKeysMax } from '../../../src/tools/mirror/limits.js';
import { Pair, sets, startSites, type Tamper } from './support/mirror_rig.js';

const sites = await startSites(t);
const [source, standby] = sites;

t.test("every state of the standby is one of the source's, with large transactions and ranges", async (t) => {
  const pair = await Pair.create(t, sites);
  await pair.sync();
  const { raw } = await pair.connect(source);
  const large = batchKeysMax + 1;
  await raw.write({ mutations: [...sets('a', large), ...sets('z', 1)] });
  // Independent writes to different shards are otherwise not ordered by their revisions.
  await raw.history.closeRevision();
  await raw.set('k', 'v');
  await raw.history.closeRevision();
  await raw.deleteRange({ prefix: 'a' });
  await raw.write({ mutations: [...sets('b', large), ...sets('y', 1)] });
  const counts = new Set<number>();
  const countAfterWrites: Tamper = (client) => {
    const write = client.mirror.write.bind(client.mirror);
    client.mirror.write = async (...args) => {
      const revision = await write(...args);
      counts.add(await client.count());
      return revision;
    };
  };
  const mirror = pair.start({}, countAfterWrites);
  await pair.caughtUp();
  await mirror.stop();
  const states = [0, large + 1, large + 2, 2, large + 3];
  t.strictSame(
    [...counts].filter((count) => !states.includes(count)),
    [],
  );
  t.ok(counts.has(large + 1), 'the large transaction was applied by itself');
  t.strictSame(await pair.entries(standby), await pair.entries(source));
});

t.test('a range with too many keys for a transaction is deleted between the writes around it', async (t) => {
  const pair = await Pair.create(t, sites, {});
  const { raw } = await pair.connect(source);
  await raw.batchWrite(sets('a', rangeKeysMax + 1));
  await pair.sync();
  await raw.set('a-before', 'v');
  await raw.deleteRange({ prefix: 'a' });
  await raw.set('a-after', 'v');
  await pair.sync();
  t.strictSame(await pair.entries(standby), ['a-after=v 0 0']);
});

t.test('writes that share a revision and exceed a transaction are applied while the standby is hidden', async (t) => {
  const pair = await Pair.create(t, sites);
  await pair.sync();
  const { raw } = await pair.connect(source);
  const count = transactionBytesMax / valueBytesMax + 1;
  for (let at = 0; at < count; at++) await raw.set(`${'akz'.charAt(at % 3)}${at}`, Buffer.alloc(valueBytesMax, at));
  const roles: (number | undefined)[] = [];
  const shareRevision: Tamper = ({ history, mirror }) => {
    const [changes, write] = [history.changes.bind(history), mirror.write.bind(mirror)];
    history.changes = async function* (...args) {
      const held: LoggedChange[] = [];
      for await (const { changes: more, resolved } of changes(...args)) {
        held.push(...more);
        // `resolved` may be above the revision that caughtUp() waits for, which would then return too early.
        const revision = held.at(-1)?.revision ?? 0;
        if (held.length % count === 0) yield { changes: held.splice(0).map((one) => ({ ...one, revision })), resolved };
      }
    };
    mirror.write = async (request, options) => {
      if (request.mutations.length > 0) roles.push((await mirror.inspect({})).record?.role);
      return write(request, options);
    };
  };
  const mirror = pair.start({}, shareRevision);
  await pair.caughtUp();
  await mirror.stop();
  t.strictSame([...new Set(roles)], [MirrorRole.COPYING]);
  t.equal(await pair.with(standby, (client) => client.count()), count);
});
