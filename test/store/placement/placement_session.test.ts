import type { ServerDuplexStream } from '@grpc/grpc-js';
import t from 'tap';
import { type Logger, silentLogger } from '../../../src/base/logger.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import type { Runtime } from '../../../src/base/runtime.js';
import { clusterMismatch } from '../../../src/model/wire_errors.js';
import { MemberList } from '../../../src/gen/skerry/v1/members.js';
import {
  PlacementService,
  StoreReport,
  type StoreSessionRequest,
  StoreSessionResponse,
} from '../../../src/gen/skerry/v1/placement.js';
import type { StreamHandlers } from '../../../src/net/rpc/channel.js';
import { dialGrpc } from '../../../src/net/rpc/grpc_channel.js';
import { startGrpcServer } from '../../../src/net/transport/port/grpc_server.js';
import {
  PlacementCalls,
  type PlacementConnector,
  RpcPlacementConnector,
} from '../../../store/placement/placement_calls.js';
import { PlacementSession } from '../../../store/placement/placement_session.js';
import type { Replicas } from '../../../store/replicas/replicas.js';
import { KnownAddresses } from '../../../store/placement/known_addresses.js';
import { ShardReports } from '../../../store/placement/shard_reports.js';
import { startSilentServer } from '../../support/silent_server.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { initialClusterVersion } from '../../../src/model/cluster_version.js';
import { RecordedVersion } from '../../../store/placement/recorded_version.js';
import { noActivity } from '../support/no_activity.js';
import { Witness } from '../../../src/consensus/log/ancestry/witness.js';
import { ancestryOf } from '../../model/ancestries.js';

const reportIntervalMs = 1_000;

function unexpectedCall(): never {
  throw new Error('not asked for here');
}

/** The session of a store without replicas. */
function sessionOf(
  members: PlacementCalls,
  runtime: Runtime,
  connector: PlacementConnector,
  { logger, fatal }: { logger: Logger; fatal: (error: unknown) => void } = {
    logger: silentLogger,
    fatal: unexpectedCall,
  },
): PlacementSession {
  const transport = { setPeer: unexpectedCall, removePeer: unexpectedCall };
  const known = new KnownAddresses({
    storesChanged: () => undefined,
    storeId: 7,
    engine: new MemoryEngine(),
    transport,
    logger: silentLogger,
    members,
    registration: { address: '', recorded: unexpectedCall },
  });
  const none = { machines: () => [].values(), quarantined: () => [].values() } as unknown as Replicas;
  return new PlacementSession({
    ancestry: {
      present: () => ancestryOf([1, 0]),
      check: () => true,
      reportPosition: () => 0,
      anchor: () => true,
      isAnchored: () => false,
      restoreName: undefined,
      members: new Witness(runtime, {}),
    },
    transport: { setSnapshotRate: () => undefined },
    ...noActivity,
    clusterVersion: new RecordedVersion(initialClusterVersion, () => undefined),
    clusterId: 1,
    storeId: 7,
    runtime,
    logger,
    members,
    connector,
    reports: new ShardReports(none, runtime),
    executor: { execute: unexpectedCall },
    reportIntervalMs,
    storeReport: () => StoreReport.create({ membersVersion: known.membersVersion }),
    links: { checkImproved: () => false },
    addresses: known,
    catalog: { update: unexpectedCall, digest: undefined },
    registration: { recorded: unexpectedCall },
    leaderRanks: { update: () => Promise.resolve() },
    limiters: { update: () => undefined, save: () => Promise.resolve() },
    access: { update: () => Promise.resolve(false) },
    fatal,
  });
}

/** A store, and the placement member that it is connected to. */
class Line {
  readonly clock = new VirtualClock();
  readonly sent: StoreSessionRequest[] = [];
  readonly session: PlacementSession;
  #handlers: StreamHandlers<StoreSessionResponse> | null = null;

  constructor() {
    const runtime = new VirtualRuntime(this.clock, 1);
    const openSession: PlacementConnector['openSession'] = (_address, handlers) => {
      this.#handlers = handlers;
      return { write: (request) => this.sent.push(request) > 0, cancel: () => undefined };
    };
    const connector = {
      openSession,
      bootstrap: unexpectedCall,
      registerStore: unexpectedCall,
      getShardById: unexpectedCall,
      close: () => undefined,
    };
    this.session = sessionOf(new PlacementCalls(['a:1'], runtime), runtime, connector);
    this.session.start();
  }

  async receive(version: number): Promise<void> {
    const memberList = MemberList.create({ members: [{ memberId: 1, address: 'a:1' }], version });
    this.#handlers?.frame({ ...StoreSessionResponse.create(), memberList });
    await this.clock.settle();
  }

  /** The version in each heartbeat since the last call. */
  heard(): (number | undefined)[] {
    return this.sent.splice(0).flatMap(({ store }) => (store === undefined ? [] : [store.membersVersion]));
  }

  drop(): void {
    this.#handlers?.closed('broken');
  }
}

t.test('a store reports a new member list version immediately and in every later heartbeat', async (t) => {
  const line = new Line();
  t.strictSame(line.heard(), [0], 'none yet');
  await line.receive(4);
  t.strictSame(line.heard(), [4]);
  await line.receive(4);
  await line.receive(3);
  t.strictSame(line.heard(), [], 'the version is unchanged');
  await line.clock.advance(reportIntervalMs);
  t.strictSame(line.heard(), [4]);
  await line.receive(6);
  t.strictSame(line.heard(), [6]);
  line.drop();
  await line.clock.advance(reportIntervalMs);
  t.equal(line.heard()[0], 6, 'a session begins with it');
});

t.test('a store counts as connected only after placement has responded', async (t) => {
  const line = new Line();
  const { session } = line;
  t.notOk(session.connected, 'it has only begun to connect');
  await line.receive(1);
  t.ok(session.connected);
  line.drop();
  t.notOk(session.connected);
  await line.clock.advance(reportIntervalMs);
  t.ok(line.heard().length > 0, 'it tries again');
  t.notOk(session.connected);
  await line.receive(1);
  session.stop();
  t.notOk(session.connected);
});

t.test('a store switches members when one accepts the connection but never responds', async (t) => {
  const runtime = nodeRuntime();
  const silent = await startSilentServer(t);
  let heard: (storeId: number) => void = () => undefined;
  const hears = new Promise<number>((resolve) => (heard = resolve));
  const storeSession = (call: ServerDuplexStream<StoreSessionRequest, StoreSessionResponse>): void => {
    call.on('data', ({ storeId }: StoreSessionRequest) => heard(storeId));
    call.on('end', () => call.end());
  };
  const leader = await startGrpcServer({
    address: '127.0.0.1:0',
    services: [{ definition: { storeSession: PlacementService.storeSession }, implementation: { storeSession } }],
    closeGraceMs: 0,
  });
  const connector = new RpcPlacementConnector(dialGrpc(runtime));
  const members = new PlacementCalls([silent.address, `127.0.0.1:${leader.port}`], runtime);
  const session = sessionOf(members, runtime, connector);
  t.teardown(() => {
    session.stop();
    connector.close();
    return leader.close();
  });
  session.start();
  await silent.first;
  t.equal(await hears, 7);
});

t.test('a member of another cluster is logged and skipped, even if its address is in the configuration', async (t) => {
  const clock = new VirtualClock();
  const runtime = new VirtualRuntime(clock, 1);
  const members = new PlacementCalls(['configured:1'], runtime);
  members.learn(MemberList.create({ version: 1, members: [{ memberId: 1, address: 'remembered:1' }] }));
  const asked: string[] = [];
  const warnings: object[] = [];
  const fatals: unknown[] = [];
  const rejection = { error: clusterMismatch(1, 2) };
  const answers = new Map<string, Partial<StoreSessionResponse>>([
    ['remembered:1', { leaderAddress: 'its-leader:1' }],
    ['its-leader:1', rejection],
  ]);
  const openSession: PlacementConnector['openSession'] = (address, handlers) => {
    asked.push(address);
    const answer = answers.get(address);
    runtime.nextTurn(() => {
      if (answer === undefined) handlers.closed('unreachable');
      else handlers.frame({ ...StoreSessionResponse.create(), ...answer });
    });
    return { write: () => true, cancel: () => undefined };
  };
  const connector = {
    openSession,
    bootstrap: unexpectedCall,
    registerStore: unexpectedCall,
    getShardById: unexpectedCall,
    close: unexpectedCall,
  };
  const logger = { ...silentLogger, error: (fields: object) => void warnings.push(fields) };
  const session = sessionOf(members, runtime, connector, { logger, fatal: (error) => void fatals.push(error) });
  session.start();
  await clock.advance(60_000);
  t.strictSame(asked.slice(0, 4), ['configured:1', 'remembered:1', 'its-leader:1', 'configured:1']);
  t.strictSame(fatals, []);
  t.strictSame(warnings, [{ address: 'its-leader:1', problem: rejection.error.message }], 'it is logged once');
  answers.set('configured:1', rejection);
  await clock.advance(60_000);
  t.strictSame(fatals, []);
  t.ok(warnings.some((fields) => 'address' in fields && fields.address === 'configured:1'));
  session.stop();
});

t.test('a session tries the other of two members next, even if other calls switch members meanwhile', async (t) => {
  const clock = new VirtualClock();
  const runtime = new VirtualRuntime(clock, 1);
  const members = new PlacementCalls(['a:1', 'b:1'], runtime);
  const asked: string[] = [];
  const openSession: PlacementConnector['openSession'] = (address, handlers) => {
    asked.push(address);
    runtime.nextTurn(() => handlers.closed('unreachable'));
    // A query about a leaderless shard fails during the backoff.
    runtime.after(10, () => members.advancePast(members.current));
    return { write: () => true, cancel: () => undefined };
  };
  const connector = {
    openSession,
    bootstrap: unexpectedCall,
    registerStore: unexpectedCall,
    getShardById: unexpectedCall,
    close: unexpectedCall,
  };
  const session = sessionOf(members, runtime, connector);
  session.start();
  await clock.advance(20_000);
  session.stop();
  t.strictSame(asked.slice(0, 6), ['a:1', 'b:1', 'a:1', 'b:1', 'a:1', 'b:1']);
});
