import t from 'tap';
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import { MemberList } from '../../../src/gen/skerry/v1/members.js';
import { Store, StoreState } from '../../../src/gen/skerry/v1/meta.js';
import { KnownAddresses } from '../../../store/placement/known_addresses.js';
import { PlacementCalls } from '../../../store/placement/placement_calls.js';

const registration = { address: 's1:1', recorded: () => undefined };

t.test('a removed store is forgotten permanently', async (t) => {
  const engine = new MemoryEngine();
  const calls: string[] = [];
  const transport = {
    setPeer: (storeId: number, address: string) => void calls.push(`${storeId} at ${address}`),
    removePeer: (storeId: number) => void calls.push(`${storeId} gone`),
  };
  const members = new PlacementCalls(['p:1'], nodeRuntime());
  const open = (): KnownAddresses =>
    new KnownAddresses({
      storeId: 1,
      engine,
      transport,
      logger: silentLogger,
      members,
      registration,
      storesChanged: () => undefined,
    });
  const addresses = open();
  await addresses.updateStores(
    [2, 3].map((storeId) => Store.create({ storeId, address: `s${storeId}:1`, state: StoreState.UP })),
  );
  // A tombstone has no address, because its record was deleted or another store has taken the address.
  await addresses.updateStores([Store.create({ storeId: 2, state: StoreState.TOMBSTONE })]);
  t.strictSame(calls.splice(0), ['2 at s2:1', '3 at s3:1', '2 gone']);
  await open().load();
  t.strictSame(calls, ['3 at s3:1']);
});

t.test('a restarted store remembers placement members that are not in its configuration', async (t) => {
  let engine = new MemoryEngine();
  const start = async () => {
    const members = new PlacementCalls(['removed:1'], nodeRuntime());
    const transport = { setPeer: () => undefined, removePeer: () => undefined };
    const known = new KnownAddresses({
      storeId: 1,
      engine,
      transport,
      logger: silentLogger,
      members,
      registration,
      storesChanged: () => undefined,
    });
    await known.load();
    return { members, known };
  };
  const listOf = (version: number, address: string) =>
    MemberList.create({ version, members: [{ memberId: version, address }] });
  const first = await start();
  t.ok(await first.known.updateMembers(listOf(4, 'new:1')));
  t.notOk(await first.known.updateMembers(listOf(3, 'old:1')), 'an earlier leader may not know yet that it is none');
  // Only synced data survives.
  engine = engine.crash(() => 0);
  const { addresses, version } = (await start()).members;
  t.strictSame([addresses, version], [['new:1', 'removed:1'], 4]);
});

t.test('a replaced store has no vote on the time, even after a restart', async (t) => {
  const options = {
    storeId: 1,
    engine: new MemoryEngine(),
    transport: { setPeer: () => undefined, removePeer: () => undefined },
    logger: silentLogger,
    members: new PlacementCalls(['p:1'], nodeRuntime()),
    registration,
    storesChanged: () => undefined,
  };
  const before = new KnownAddresses(options);
  await before.updateStores([2, 3].map((storeId) => Store.create({ storeId, address: `s${storeId}:1` })));
  await before.updateStores([Store.create({ storeId: 2, address: '' })]);
  const after = new KnownAddresses(options);
  await after.load();
  t.strictSame(after.otherStoreIds(), [3]);
});
