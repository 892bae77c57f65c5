import t from 'tap';
import type { Runtime } from '../../src/base/runtime.js';
import { Partitioning, StoreState } from '../../src/gen/skerry/v1/meta.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { StoreCommand, StoreSessionResponse, WatchRoutesResponse } from '../../src/gen/skerry/v1/placement.js';
import { MemberList } from '../../src/gen/skerry/v1/members.js';
import { LeaderTable } from '../../placement/view/leader_table.js';
import {
  commandsPerFrameMax,
  routesPerFrameMax,
  sessionBacklogMax,
  watcherBacklogMax,
  watchersMin,
  sliceWorkMax,
} from '../../placement/limits.js';
import { CatalogFeed } from '../../placement/leader/catalog_feed.js';
import { assertMatch } from '../support/assertions.js';
import { RouteFeed } from '../../placement/leader/route_feed.js';
import type { WatchSink } from '../../placement/leader/route_feed.js';
import { ClusterState } from '../../placement/state/cluster_state.js';
import { StoreSessions } from '../../placement/leader/store_sessions.js';
import { PacedWork } from '../../placement/paced_work.js';

/** A runtime whose turns the test runs manually. */
function turns(): { runtime: Runtime; turn: () => void } {
  const queue: (() => void)[] = [];
  const unused = (): never => {
    throw new Error('only turns are expected here');
  };
  const runtime: Runtime = {
    nowMs: () => 0,
    wallMs: () => 0,
    nextTurn: (fn) => void queue.push(fn),
    after: () => ({ cancel: () => undefined }),
    every: unused,
    random: unused,
  };
  const turn = (): void => {
    for (const fn of queue.splice(0)) fn();
  };
  return { runtime, turn };
}

function withPacing(runtime: Runtime): { runtime: Runtime; paced: PacedWork } {
  return { runtime, paced: new PacedWork(runtime) };
}

function shardOf(shardId: number, keyspaceId = 1): Shard {
  const startKey = Buffer.alloc(4);
  startKey.writeUInt32BE(shardId);
  const epoch = { confVer: 1, version: 1 };
  return {
    shardId,
    keyspaceId,
    partitioning: Partitioning.RANGE,
    startKey,
    endKey: Buffer.alloc(0),
    epoch,
    replicas: [],
    merge: undefined,
  };
}

function stateWith(shards: number): ClusterState {
  const state = new ClusterState();
  for (const keyspaceId of [1, 2]) {
    state.keyspaces.put({
      keyspaceId,
      name: `ks${keyspaceId}`,
      partitioning: Partitioning.RANGE,
      replicaCount: 1,
      initialShards: shards,
      phase: 'ready',
    });
  }
  for (let id = 1; id <= shards; id++) {
    const shard = shardOf(id);
    state.shards.put({
      ...shard,
      startKey: Buffer.from(shard.startKey),
      endKey: Buffer.alloc(0),
      epoch: { confVer: 1, version: 1 },
    });
  }
  return state;
}

class Sink implements WatchSink {
  readonly frames: WatchRoutesResponse[] = [];
  ended = false;
  accepts = true;

  write(frame: WatchRoutesResponse): boolean {
    this.frames.push(frame);
    return this.accepts;
  }

  end(): void {
    this.ended = true;
  }

  routes(): number[] {
    return this.frames.splice(0).flatMap((f) => f.routes.map((r) => r.shard?.shardId ?? 0));
  }
}

const noMembers = (): MemberList => MemberList.create();

t.test('sends a listing in frames, and marks the last frame', async (t) => {
  const { runtime } = turns();
  const state = stateWith(routesPerFrameMax + 1);
  const feed = new RouteFeed({
    ...withPacing(runtime),
    state: () => state,
    leaders: new LeaderTable(),
    memberList: noMembers,
  });
  const sink = new Sink();
  feed.watch(1, false, sink);
  t.strictSame(
    sink.frames.map((f) => [f.routes.length, f.initialDone]),
    [
      [routesPerFrameMax, false],
      [1, true],
    ],
  );
});

t.test('batches the changes of a turn into one frame, and coalesces them for a slow watcher', async (t) => {
  const { runtime, turn } = turns();
  const state = stateWith(10);
  const leaders = new LeaderTable();
  const feed = new RouteFeed({ ...withPacing(runtime), state: () => state, leaders, memberList: noMembers });
  const sink = new Sink();
  const watcher = feed.watch(1, false, sink);
  const foreign = new Sink();
  feed.watch(2, false, foreign);
  sink.routes();
  foreign.routes();
  feed.routeChanged(3);
  feed.routeChanged(4);
  feed.routeChanged(3);
  sink.accepts = false;
  turn();
  t.equal(sink.frames.length, 1);
  t.strictSame(sink.routes(), [3, 4]);
  for (let i = 0; i < 5; i++) {
    leaders.set(5, { leaderReplicaId: 1, leaderStoreId: 1, term: i + 1 });
    feed.routeChanged(5);
    turn();
  }
  t.equal(sink.frames.length, 0, 'it is not written to while it holds back');
  sink.accepts = true;
  watcher?.drained();
  t.equal(sink.frames[0]?.routes[0]?.term, 5, 'it gets the latest');
  t.strictSame(sink.routes(), [5], 'once');
  t.strictSame(foreign.routes(), [], 'watchers of other keyspaces receive nothing');
});

t.test('closes the stream of a watcher whose backlog exceeds the limit', async (t) => {
  const { runtime, turn } = turns();
  const state = stateWith(1);
  const feed = new RouteFeed({
    ...withPacing(runtime),
    state: () => state,
    leaders: new LeaderTable(),
    memberList: noMembers,
  });
  const sink = new Sink();
  sink.accepts = false;
  feed.watch(0, false, sink);
  for (let id = 1; id <= watcherBacklogMax; id++) feed.routeChanged(id);
  turn();
  t.notOk(sink.ended);
  feed.routeChanged(watcherBacklogMax + 1);
  turn();
  t.ok(sink.ended);
  t.equal(feed.size, 0);
});

t.test('rejects watchers above the limit, and closes mirrors when leadership is lost', async (t) => {
  const { runtime } = turns();
  const state = stateWith(1);
  const feed = new RouteFeed({
    ...withPacing(runtime),
    state: () => state,
    leaders: new LeaderTable(),
    memberList: noMembers,
  });
  const mirror = new Sink();
  feed.watch(0, true, mirror);
  for (let i = 1; i < watchersMin; i++) feed.watch(0, false, new Sink());
  t.equal(feed.watch(0, false, new Sink()), null);
  feed.endMemberSubscriptions();
  t.ok(mirror.ended);
  t.equal(feed.size, watchersMin - 1);
});

t.test('accepts more watchers while the member has capacity, and spreads the retries of the others', async (t) => {
  const state = stateWith(1);
  let hasCapacity = true;
  const feed = new RouteFeed({
    ...withPacing(turns().runtime),
    state: () => state,
    leaders: new LeaderTable(),
    memberList: noMembers,
    hasSpareCapacity: () => hasCapacity,
  });
  for (let i = 0; i <= watchersMin; i++) feed.watch(1, false, new Sink());
  t.equal(feed.size, watchersMin + 1);
  hasCapacity = false;
  t.equal(feed.watch(1, false, new Sink()), null);
  const delays = Array.from({ length: 10_000 }, () => feed.nextRetryDelayMs());
  t.strictSame([delays[0], delays[200], delays.at(-1)], [1_000, 2_000, 30_000]);
});

t.test('sends no routes while the keyspace is above the limit of a watcher', async (t) => {
  const { runtime, turn } = turns();
  const state = stateWith(5);
  const feed = new RouteFeed({
    ...withPacing(runtime),
    state: () => state,
    leaders: new LeaderTable(),
    memberList: noMembers,
  });
  const sink = new Sink();
  feed.watch(1, false, sink, 4);
  assertMatch(t, sink.frames, [{ onDemand: true, initialDone: true }]);
  t.strictSame(sink.routes(), []);
  for (const shardId of [5, 4, 3]) {
    t.equal(sink.frames.length, 0);
    state.shards.drop(state.shards.find(shardId));
    feed.routeChanged(1);
    turn();
  }
  assertMatch(t, sink.frames, [{ onDemand: false, initialDone: true }]);
  t.strictSame(sink.routes(), [1, 2]);
});

t.test('shares a large listing, sends it in slices, and adds the changes since it began', async (t) => {
  const { runtime, turn } = turns();
  const shards = 2 * sliceWorkMax;
  const state = stateWith(shards);
  const feed = new RouteFeed({
    ...withPacing(runtime),
    state: () => state,
    leaders: new LeaderTable(),
    memberList: noMembers,
  });
  const [first, second] = [new Sink(), new Sink()];
  feed.watch(1, false, first);
  t.equal(first.frames.length, sliceWorkMax / routesPerFrameMax);
  feed.routeChanged(7);
  feed.watch(1, false, second);
  for (let i = 0; i < 10; i++) turn();
  t.equal(second.frames[1], first.frames[1]);
  const expected = [...Array.from({ length: shards }, (_, at) => at + 1), 7].join();
  t.strictSame([first.routes().join() === expected, second.routes().join() === expected], [true, true]);
});

class SessionSinkStub {
  readonly frames: StoreSessionResponse[] = [];
  ended = false;
  accepts = true;

  write(frame: StoreSessionResponse): boolean {
    this.frames.push(frame);
    return this.accepts;
  }

  end(): void {
    this.ended = true;
  }
}

function commandNumber(commandId: number): StoreCommand {
  return { commandId, command: { $case: 'transferLeader', value: { shardId: 1, toReplicaId: 1 } } };
}

function feedsFor(state: ClusterState): Pick<ConstructorParameters<typeof StoreSessions>[0], 'catalog' | 'allowances'> {
  const allowances = { forStore: () => ({ keyspaces: [] }) };
  return { catalog: new CatalogFeed(state, { term: 1, index: 1 }), allowances };
}

t.test('sends the commands of a turn in bounded frames, and drops those above the backlog limit', async (t) => {
  const { runtime, turn } = turns();
  const state = stateWith(0);
  const sessions = new StoreSessions({
    ...withPacing(runtime),
    state: () => state,
    memberList: noMembers,
    onClosed: () => undefined,
    ...feedsFor(state),
  });
  const sink = new SessionSinkStub();
  const session = sessions.open(7, sink);
  for (let i = 0; i < sessionBacklogMax + 3; i++) sessions.send(7, commandNumber(i));
  sessions.send(8, commandNumber(1));
  t.equal(sessions.dropped, 4, 'three past the limit, one without a session');
  sink.accepts = false;
  turn();
  t.strictSame(
    sink.frames.map((f) => f.commands.length),
    [commandsPerFrameMax],
  );
  sink.accepts = true;
  session.drained();
  for (let left = sessionBacklogMax / commandsPerFrameMax; left > 0; left--) turn();
  t.equal(sink.frames.flatMap((f) => f.commands).length, sessionBacklogMax, 'the rest in order');
});

t.test('a store learns of removed stores, including those removed while it was disconnected', (t) => {
  const { runtime, turn } = turns();
  const state = stateWith(0);
  const register = (address: string): void => {
    const rest = { labels: [], version: '1', engine: 'memory', directoryId: address };
    t.ok(state.apply({ kind: 'registerStore', storeId: 0, address, ...rest }).ok);
  };
  for (const address of ['a:1', 'b:1', 'c:1']) register(address);
  state.apply({ kind: 'removeStore', storeId: 2 });
  const sessions = new StoreSessions({
    ...withPacing(runtime),
    state: () => state,
    memberList: noMembers,
    onClosed: () => undefined,
    ...feedsFor(state),
  });
  const sink = new SessionSinkStub();
  sessions.open(1, sink);
  const stores = (): [number, StoreState][] =>
    sink.frames.splice(0).flatMap((f) => f.stores.map((s): [number, StoreState] => [s.storeId, s.state]));
  turn();
  t.strictSame(stores(), [
    [1, StoreState.UP],
    [2, StoreState.TOMBSTONE],
    [3, StoreState.UP],
  ]);
  state.apply({ kind: 'removeStore', storeId: 3 });
  sessions.storeChanged(3);
  turn();
  t.strictSame(stores(), [[3, StoreState.TOMBSTONE]]);
  t.end();
});

t.test('a frame holds fewer commands if they are large', async (t) => {
  const { runtime, turn } = turns();
  const sessions = new StoreSessions({
    ...withPacing(runtime),
    state: () => stateWith(0),
    memberList: noMembers,
    onClosed: () => undefined,
    ...feedsFor(stateWith(0)),
  });
  const sink = new SessionSinkStub();
  sessions.open(7, sink);
  const shards = Array.from({ length: 256 }, (_, i) => shardOf(i + 1));
  const create: StoreCommand = {
    commandId: 0,
    command: { $case: 'createShards', value: { shards, firstLeaders: [] } },
  };
  for (let i = 0; i < 32; i++) sessions.send(7, create);
  turn();
  turn();
  t.equal(sink.frames.length, 2, '16 commands of 256 shards each');
});

t.test('a second session of a store replaces the first, and losing leadership redirects all stores', async (t) => {
  const { runtime } = turns();
  const sessions = new StoreSessions({
    ...withPacing(runtime),
    state: () => stateWith(0),
    memberList: noMembers,
    onClosed: () => undefined,
    ...feedsFor(stateWith(0)),
  });
  const first = new SessionSinkStub();
  const second = new SessionSinkStub();
  sessions.open(7, first);
  sessions.open(7, second);
  t.ok(first.ended);
  t.equal(sessions.size, 1);
  sessions.endAll('elsewhere:1');
  t.ok(second.ended);
  t.equal(second.frames.at(-1)?.leaderAddress, 'elsewhere:1');
});
