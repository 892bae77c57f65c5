import t from 'tap';
import { must } from '../../src/base/assert.js';
import { AdminService } from '../../src/gen/skerry/v1/admin.js';
import { type Allowances, type CatalogUpdate, PlacementService } from '../../src/gen/skerry/v1/placement.js';
import { streamedNumbersMax } from '../../src/net/transport/limits.js';
import { deferDecoding, DeferredRequest } from '../../src/net/transport/port/deferred_request.js';
import { limitRequests } from '../../src/net/transport/port/request_bounds.js';
import { MemoryEngine } from '../../src/storage/memory/memory_engine.js';
import { KeyspaceAllowances } from '../../placement/leader/keyspace_allowances.js';
import { allowanceIntervalMs, quotaSizesWaitMs, shardsPerDropMax, waitingFramesMax } from '../../placement/limits.js';
import { StoredCatalog } from '../../store/placement/stored_catalog.js';
import { KeyspaceLimiters } from '../../store/quotas/keyspace_limiter.js';
import { assertMatch } from '../support/assertions.js';
import { type DirectSession, SeededCluster, reportFrames } from './support/seeded_cluster.js';
import { reasonOf, ScriptedCluster } from './support/scripted_cluster.js';

const takeAllowances = ({ responses }: DirectSession): Allowances[] =>
  responses.splice(0).flatMap(({ allowances }) => allowances ?? []);
const namesIn = (updates: readonly Allowances[]): string[][] =>
  updates.map(({ keyspaces }) => keyspaces.map(({ name }) => name));

t.test('a store is sent only its changed allowances, and a store of release 0.3.0 all of them', async (t) => {
  const cluster = await SeededCluster.start(3);
  const { clock } = cluster.scripted.group;
  const keyspaceId = must(cluster.addKeyspace('busy', 1, 100)[0], 'a shard').keyspaceId;
  cluster.addKeyspace('idle', 1, 100);
  await clock.advance(allowanceIntervalMs);
  const [current, released, unused] = [
    cluster.connect(1, { acceptsPartialAllowances: true }),
    cluster.connect(2),
    cluster.connect(3),
  ];
  const limiters = new KeyspaceLimiters({ nowMs: () => clock.nowMs });
  const receive = async (): Promise<string[][][]> => {
    await clock.advance(allowanceIntervalMs);
    const updates = [current, released, unused].map(takeAllowances);
    for (const update of updates[0] ?? []) limiters.update(update);
    return updates.map(namesIn);
  };
  const limited = (): string[] => limiters.all().map(({ name }) => name);
  const all = [['busy', 'idle']];
  t.strictSame(await receive(), [all, all, all]);

  const rates = { keyspaces: [{ keyspaceId, admittedPerSecond: 10, throttledPerSecond: 0 }] };
  for (const session of [current, released]) session.heartbeat({ rates });
  t.strictSame(await receive(), [[['busy']], all, []]);
  t.strictSame(limited(), ['busy', 'idle']);
  t.strictSame(await receive(), [[], [], []], 'the demand is steady');
  released.heartbeat();
  t.strictSame(await receive(), [[['busy']], all, []], 'the demand of one store has ended');

  await cluster.scripted.call(AdminService.setKeyspaceLimits, { keyspace: 'idle', requestsPerSecond: 0 });
  t.strictSame(await receive(), [[[]], [['busy']], [['busy']]]);
  t.strictSame(limited(), ['busy']);
});

t.test('a store that reconnects gets the catalog again only if it has changed', async (t) => {
  const cluster = await SeededCluster.start(3);
  const { scripted } = cluster;
  const catalog = new StoredCatalog(new MemoryEngine());
  const reconnect = async (): Promise<CatalogUpdate> => {
    const session = cluster.connect(1, { catalogDigest: catalog.digest });
    await scripted.group.clock.settle();
    session.emit('cancelled');
    const update = must(session.responses[0]?.catalog, 'a catalog');
    await catalog.update(update);
    return update;
  };
  const first = await reconnect();
  t.ok(first.full);
  const second = await reconnect();
  t.strictSame([second.full, second.rows.length], [false, 1], 'only the counters');
  t.equal((await catalog.read())?.rows.length, first.rows.length);
  cluster.addKeyspace('new', 1);
  await scripted.call(AdminService.setKeyspaceLimits, { keyspace: 'new', requestsPerSecond: 5 });
  t.ok((await reconnect()).full);

  await catalog.update(first);
  await catalog.update({ ...second, index: Number.MAX_SAFE_INTEGER });
  t.equal(catalog.digest, undefined, 'the changes after an ignored update prove nothing');
});

t.test('the frames of a store wait for their turn, and a long wait does not disconnect it', async (t) => {
  const cluster = await SeededCluster.start(3);
  const { clock } = cluster.scripted.group;
  const [frame = {}] = reportFrames(cluster.addKeyspace('one', 1), 1);
  const session = cluster.connect(1);
  const { view } = cluster.work;
  await clock.advance(0.9 * view.times.storeDisconnectMs);
  const large = { noLongerLed: new Array<number>(5_000).fill(0) };
  session.send(large);
  for (let sent = 0; sent < waitingFramesMax; sent++) session.send(frame);
  t.equal(view.census.reported, 0);
  t.ok(session.isPaused);
  await clock.advance(0.2 * view.times.storeDisconnectMs);
  t.equal(view.census.reported, 1);
  t.notOk(session.isPaused);
  t.ok(view.isConnected(1));
});

t.test('a large keyspace is dropped in steps, and each store is sent only its own shards', async (t) => {
  const cluster = await SeededCluster.start(5);
  const { scripted, member } = cluster;
  const shards = cluster.addKeyspace('large', shardsPerDropMax + 5);
  const { keyspaceId } = must(shards[0], 'a shard');
  const session = cluster.connect(1);
  const drops = (): unknown[] =>
    session.responses.flatMap(({ commands }) => commands.map(({ command }) => command?.value));
  const shardIds = [...member.state.shards.idsOn(1)];
  const shrink = member.proposer.propose({ kind: 'shrinkKeyspace', keyspaceId, count: 2 });
  const left = await scripted.group.clock.resolve(shrink);
  t.equal(reasonOf((await scripted.call(AdminService.listShards, { keyspace: 'large' })).error), 'keyspaceNotFound');
  await scripted.group.clock.resolve(member.proposer.propose({ kind: 'updateShards', shards: shards.slice(0, 2) }));
  t.equal(member.state.shards.size, left, 'a report does not bring a shard back');
  t.strictSame(drops(), [], 'the stores keep their data until the end');

  t.equal(reasonOf((await scripted.call(AdminService.dropKeyspace, { name: 'large' })).error), 'undetermined');
  t.strictSame([member.state.shards.size, member.state.keyspaces.size], [0, 0]);
  const [first, ...reminders] = drops();
  t.strictSame(first, { keyspaceId, shardIds });
  // This store never confirms the drop.
  t.strictSame(
    reminders,
    reminders.map(() => ({ keyspaceId, shardIds: [] })),
  );
});

t.test('a new leader finishes a drop', async (t) => {
  const cluster = await ScriptedCluster.start(3);
  const { group } = cluster;
  const { keyspaceId } = must((await cluster.createKeyspace('old')).keyspace, 'a keyspace');
  const machine = group.leader;
  await group.clock.resolve(group.memberOf(machine).proposer.propose({ kind: 'shrinkKeyspace', keyspaceId, count: 1 }));
  machine.powerCut();
  machine.boot();
  await group.untilLed();
  await cluster.until('the keyspace is gone', () => group.memberOf(machine).state.wasDropped(keyspaceId));
  t.equal(group.memberOf(machine).state.shards.size, 0);
});

t.test('a frame that is decoded later still has a bound on its elements', async (t) => {
  const { session } = limitRequests({ session: deferDecoding(PlacementService.storeSession) });
  const errors: string[] = [];
  const decode = (bytes: Buffer): unknown => {
    const frame: unknown = must(session, 'the method').requestDeserialize(bytes);
    if (!(frame instanceof DeferredRequest)) throw new Error('the frame was decoded at once');
    return frame.decode({ emit: (_event, { details }) => errors.push(details) });
  };
  const noLongerLed = Buffer.from([5 << 3, 1]);
  assertMatch(t, decode(noLongerLed), { noLongerLed: [1] });
  t.equal(decode(Buffer.alloc(2 * streamedNumbersMax, noLongerLed)), null);
  t.match(errors.join(), /the allowed number of elements/);
});

t.test('the leader finishes a drop whose request has failed halfway', async (t) => {
  const cluster = await SeededCluster.start(3);
  const { scripted, member } = cluster;
  const { keyspaceId } = must(cluster.addKeyspace('old', 4)[0], 'a shard');
  await scripted.group.clock.resolve(member.proposer.propose({ kind: 'shrinkKeyspace', keyspaceId, count: 1 }));
  await scripted.until('the keyspace is gone', () => member.state.wasDropped(keyspaceId));
  t.equal(member.state.shards.size, 0);
});

t.test('a new leader does not lift a quota while the first reports are still arriving', async (t) => {
  const cluster = await SeededCluster.start(3);
  cluster.addKeyspace('full', 2);
  await cluster.scripted.call(AdminService.setKeyspaceLimits, { keyspace: 'full', storageBytes: 2 ** 30 });
  const { view } = cluster.work;
  await cluster.scripted.group.clock.advance(quotaSizesWaitMs + 1_000);
  const decide = (hasReports: boolean): boolean | undefined => {
    view.hasShardReports = () => hasReports;
    return new KeyspaceAllowances(view).forStore(1, 'all').keyspaces[0]?.quotaReached;
  };
  t.strictSame([decide(false), decide(true)], [undefined, false]);
});
