import { crc32 } from 'node:zlib';
import t from 'tap';
import type { Credentials } from '../../src/access/authenticator.js';
import { sessionIdFor } from '../../src/access/session_owner.js';
import { authorizationKey, formatAuthorization, hashToken } from '../../src/access/token.js';
import { anonymous } from '../../src/model/identity.js';
import { must } from '../../src/base/assert.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import { AccessService, Permission } from '../../src/gen/skerry/v1/access.js';
import { AdminService } from '../../src/gen/skerry/v1/admin.js';
import { DashboardService } from '../../src/gen/skerry/v1/dashboard.js';
import { KvService, Mutation as MutationMessage, RequestHeader, TransactionStep } from '../../src/gen/skerry/v1/kv.js';
import { MembersService } from '../../src/gen/skerry/v1/members.js';
import { MetadataService } from '../../src/gen/skerry/v1/metadata.js';
import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import { RecoverService } from '../../src/gen/skerry/v1/recover.js';
import type { Headers, RpcChannel, RpcMethod } from '../../src/net/rpc/channel.js';
import type { Mutation, WireOp, WriteCommand } from '../../src/net/wire/kv_codec.js';
import {
  decodeErrorResult,
  encodeBatchRequest,
  decodeBatchResponse,
  encodeCopyOp,
  encodeKeyList,
  encodeScanOp,
  encodeWriteCommand,
  OpKind,
  ResultKind,
} from '../../src/net/wire/kv_codec.js';
import { keyspaceName } from '../sim/workload.js';
import { certificateKey } from '../../src/testing/simulated/memory_rpc.js';
import { VirtualRuntime } from '../../src/testing/simulated/virtual_runtime.js';
import type { Store } from '../../store/store.js';
import { GuardedWorld } from './support/guarded_world.js';

/*
 * The expected result of each call and operation for each kind of caller:
 *
 *   U  unauthenticated     D  permission denied     +  allowed
 */
const columns = ['nobody', 'reader', 'writer', 'elsewhere', 'prefix', 'operator', 'admin', 'server'] as const;

const calls: Readonly<Record<string, string>> = {
  'Access.Get': 'UDDDDD++',
  'Access.Change': 'UDDDDD++',
  'Admin.CreateKeyspace': 'UDDDDD++',
  'Admin.DropKeyspace': 'UDDDDD++',
  'Admin.ListKeyspaces': 'UDDDD+++',
  'Admin.ListShards': 'UDDDD+++',
  'Admin.GetShard': 'UDDDD+++',
  'Admin.SplitShard': 'UDDDD+++',
  'Admin.MergeShards': 'UDDDD+++',
  'Admin.AddReplica': 'UDDDD+++',
  'Admin.MoveReplica': 'UDDDD+++',
  'Admin.RemoveReplica': 'UDDDD+++',
  'Admin.PromoteLearner': 'UDDDD+++',
  'Admin.TransferLeader': 'UDDDD+++',
  'Admin.ListStores': 'UDDDD+++',
  'Admin.DrainStore': 'UDDDD+++',
  'Admin.RemoveStore': 'UDDDD+++',
  'Admin.GetBalance': 'UDDDD+++',
  'Admin.GetDrain': 'UDDDD+++',
  'Admin.ListSchedules': 'UDDDD+++',
  'Admin.GetActivity': 'UDDDD+++',
  'Admin.ListSlowRequests': 'UDDDD+++',
  'Admin.ListOperators': 'UDDDD+++',
  'Admin.WaitOperator': 'UDDDD+++',
  'Admin.NewRequestId': 'U+++++++',
  'Admin.CancelOperator': 'UDDDD+++',
  'Admin.RepairTime': 'UDDDD+++',
  'Admin.VerifyShard': 'UDDDD+++',
  'Admin.WhyShard': 'UDDDD+++',
  'Admin.WhyStore': 'UDDDD+++',
  'Admin.SetKeyspacePolicy': 'UDDDDD++',
  'Admin.SetKeyspaceRange': 'UDDDDD++',
  'Admin.RemoveKeyspaceRange': 'UDDDDD++',
  'Admin.GetPolicyStatus': 'U++D+D++',
  'Admin.LocateKey': 'UDDDD+++',
  'Admin.GetKeyspacePolicy': 'U++D+D++',
  'Admin.SetKeyspaceLimits': 'UDDDD+++',
  'Admin.GetKeyspaceLimits': 'U++D+D++',
  'Admin.PlanReplicaChange': 'UDDDD+++',
  'Admin.ReleaseShard': 'UDDDD+++',
  'Admin.ListReplicaOverrides': 'UDDDD+++',
  'Admin.RemoveReplicaOverrides': 'UDDDD+++',
  'Admin.PlanDrain': 'UDDDD+++',
  'Admin.CheckStop': 'UDDDD+++',
  'Admin.GetSettings': 'UDDDD+++',
  'Admin.SetSettings': 'UDDDD+++',
  'Admin.ListEvents': 'UDDDD+++',
  'Admin.GetClusterStatus': 'UDDDD+++',
  'Dashboard.Look': 'UDDDD+++',
  'Members.List': 'UDDDD+++',
  'Members.Add': 'UDDDD+++',
  'Members.Remove': 'UDDDD+++',
  'Members.Tell': 'UDDDDDD+',
  'Members.Meet': 'UDDDDDD+',
  'Metadata.Set': 'UDDDD+++',
  'Metadata.Get': 'UDDDD+++',
  'Metadata.Delete': 'UDDDD+++',
  'Metadata.Exists': 'UDDDD+++',
  'Metadata.List': 'UDDDD+++',
  'Placement.GetClusterInfo': 'U+++++++',
  'Placement.Bootstrap': 'UDDDDDD+',
  'Placement.RegisterStore': 'UDDDDDD+',
  'Placement.StoreSession': 'UDDDDDD+',
  'Placement.AllocateIds': 'U+++++++',
  'Placement.GetKeyspace': 'U++D+D++',
  'Placement.LookupRoute': 'U++D+D++',
  'Placement.ListRoutes': 'U++D+D++',
  'Placement.GetShardById': 'UDDDDDD+',
  'Placement.WatchRoutes': 'U++D+D++',
  'Recover.Plan': 'UDDDD+++',
  'Recover.Apply': 'UDDDD+++',
  'Recover.Status': 'UDDDD+++',
  // These calls use the key `a`. The user `prefix` has full access to keys that start with `b`.
  'Kv.Set': 'UD+DDD++',
  'Kv.Get': 'U+DDDD++',
  'Kv.Delete': 'UD+DDD++',
  'Kv.Exists': 'U+DDDD++',
  'Kv.Scan': 'U+DDDD++',
  'Kv.BatchGet': 'U+DDDD++',
  'Kv.BatchWrite': 'UD+DDD++',
  'Kv.CompareAndSwap': 'UDDDDD++',
  'Kv.Batch': 'U+DDDD++',
};

type AnyMethod = RpcMethod<object, { readonly error?: TypedError | undefined }> & {
  readonly requestDeserialize: (bytes: Buffer) => object;
  readonly requestStream: boolean;
  readonly responseStream: boolean;
};

function letterOf(error: TypedError | undefined): string {
  if (error?.detail?.$case === 'unauthenticated') return 'U';
  return error?.detail?.$case === 'permissionDenied' ? 'D' : '+';
}

/** The callers, each with its token or certificate. */
async function callersOf(
  guarded: GuardedWorld,
): Promise<ReadonlyMap<string, { token?: string; certificate?: string }>> {
  const { READ, WRITE, ADMIN, CLUSTER, METADATA, RECOVER } = Permission;
  await guarded.world.resolve(guarded.admin.createKeyspace('other', { wait: true }));
  return new Map<string, { token?: string; certificate?: string }>([
    ['nobody', {}],
    ['reader', await guarded.user('reader', [READ])],
    ['writer', await guarded.user('writer', [WRITE])],
    ['elsewhere', await guarded.user('elsewhere', [ADMIN, '', 'other'])],
    ['prefix', await guarded.user('prefix', [ADMIN, 'b'])],
    ['operator', await guarded.user('operator', [CLUSTER], [METADATA], [RECOVER])],
    ['admin', { token: guarded.adminToken }],
    ['server', { certificate: 'URI:skerry://store' }],
  ]);
}

t.test('every call is served only to authorized callers', async (t) => {
  const guarded = await GuardedWorld.start();
  const { world } = guarded;
  const callers = await callersOf(guarded);
  const [placement] = world.cluster.placements;
  const { member } = must(placement, 'a placement machine');
  // Behave as if TLS were enabled.
  Object.assign(must(member, 'a member').access, { hasTls: true });
  const shard = must(
    world.cluster.shards().find(({ startKey }) => startKey.length === 0),
    'the first shard',
  );
  const runtime = new VirtualRuntime(world.clock, 5);
  const placementName = must(placement, 'a placement machine').name;
  const storeName = world.leaderOf(shard.shardId).name;
  const dial = (address: string, headers: Headers): RpcChannel =>
    world.cluster.net.rpc.dial('someone', runtime, headers)(address);
  const { keyspaceId } = shard;
  const header = { clusterId: guarded.admin.clusterId, keyspaceId };
  const found = new Map<string, string>();

  const ask = async (method: AnyMethod, isKv: boolean, headers: Headers): Promise<string> => {
    const empty = method.requestDeserialize(Buffer.alloc(0));
    // The requests name another cluster, so that authorized calls have no effect.
    const about = { clusterId: 1, name: keyspaceName, keyspace: keyspaceName, keyspaceId };
    const ofKv = { header: { ...RequestHeader.create(), ...header }, key: Buffer.from('a'), keys: [Buffer.from('a')] };
    const batch = {
      mutations: [
        { ...MutationMessage.create(), key: Buffer.from('a'), op: { $case: 'set', value: Buffer.from('x') } },
      ],
    };
    const known = Object.entries({ ...about, ...(isKv ? { ...ofKv, ...batch } : {}) }).filter(
      ([name]) => name in empty,
    );
    const request = { ...empty, ...Object.fromEntries(known) };
    const channel = dial(isKv ? storeName : placementName, headers);
    if (!method.responseStream) {
      const reply = await world.resolve(channel.unary(method, request, { timeoutMs: 5_000 }));
      return letterOf(reply.error);
    }
    return world.resolve(
      new Promise((resolve) => {
        const handlers = {
          frame: (reply: { readonly error?: TypedError | undefined }) => resolve(letterOf(reply.error)),
          closed: resolve,
        };
        if (!method.requestStream) channel.serverStream(method, request, handlers);
        else channel.duplex(method, handlers).write(request);
      }),
    );
  };
  const services = { Access: AccessService, Admin: AdminService, Members: MembersService, Metadata: MetadataService };
  const all = {
    ...services,
    Dashboard: DashboardService,
    Placement: PlacementService,
    Recover: RecoverService,
    Kv: KvService,
  };
  for (const [service, methods] of Object.entries(all)) {
    for (const method of Object.values(methods) as unknown as AnyMethod[]) {
      const name = `${service}.${method.path.slice(method.path.lastIndexOf('/') + 1)}`;
      let letters = '';
      for (const column of columns) {
        const { token, certificate } = must(callers.get(column), column);
        const headers = {
          ...(token === undefined ? {} : { [authorizationKey]: formatAuthorization(token) }),
          ...(certificate === undefined ? {} : { [certificateKey]: certificate }),
        };
        letters +=
          name === 'Kv.Batch' ? await askInFrames(token, certificate) : await ask(method, service === 'Kv', headers);
      }
      found.set(name, letters);
    }
  }
  t.strictSame(Object.fromEntries(found), calls);

  /** Reads the same key over the frame protocol, which carries the token in the frame. */
  async function askInFrames(token: string | undefined, certificate: string | undefined): Promise<string> {
    const get = { ...emptyOp, id: 1, shardId: shard.shardId, kind: OpKind.get, body: Buffer.from('a') };
    const frame = encodeBatchRequest(guarded.admin.clusterId, 0, [get], token ?? null);
    const raw = (bytes: Buffer): Buffer => bytes;
    const method = { path: KvService.batch.path, requestSerialize: raw, responseDeserialize: raw };
    return world.resolve(
      new Promise((resolve) => {
        const answered = (bytes: Buffer): void => {
          const [result] = decodeBatchResponse(bytes);
          resolve(result?.kind === ResultKind.error ? letterOf(decodeErrorResult(result.body)) : '+');
        };
        const headers = certificate === undefined ? {} : { [certificateKey]: certificate };
        dial(storeName, headers).duplex(method, { frame: answered, closed: resolve }).write(frame);
      }),
    );
  }
});

const emptyOp = { id: 0, shardId: 0, confVer: 0, version: 0, timeoutMs: 0, consistency: 0, allowForward: false };

const writersSession = sessionIdFor(1, 3);

/** Operations on the shard with the keys up to `g`, with results for the columns `nobody` to `admin`. */
function listOperations(ownSession: number): Record<string, readonly [kind: OpKind, body: Buffer, letters: string]> {
  const a = Buffer.from('a');
  const c = Buffer.from('c');
  const none = Buffer.alloc(0);
  const id = { sessionId: ownSession, number: 9 };
  const write = (mutations: readonly Mutation[], more: Partial<WriteCommand> = {}): Buffer =>
    encodeWriteCommand({ sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [], mutations, ...more });
  const step = (content: NonNullable<TransactionStep['step']>, mutations: readonly Mutation[] = []): Buffer =>
    write(mutations, { transaction: Buffer.from(TransactionStep.encode({ step: content }).finish()) });
  const scan = (startKey: Buffer, endKey: Buffer, prefix = none): Buffer =>
    encodeScanOp({ startKey, endKey, prefix, limit: 1, reverse: false, keysOnly: false });
  const copy = (startKey: Buffer, endKey: Buffer): Buffer => encodeCopyOp({ startKey, endKey, view: 0, sha256: none });
  const one = Buffer.alloc(8, 1);
  const set = { kind: 'set', key: a, value: a } as const;
  const bb = Buffer.from('bb');
  const setB = { ...set, key: bb };
  const fold = { kind: 'fold', key: Buffer.from('ab'), by: 'sum', operand: one } as const;
  const settle = (sessionId: number): Buffer =>
    step({ $case: 'settle', value: { settlements: [{ id: { sessionId, number: 9 }, key: a, revision: 0 }] } });
  const ask = (sessionId: number): Buffer =>
    step({ $case: 'ask', value: { id: { sessionId, number: 9 }, primaryKey: a, revision: 0, clock: 0 } });
  return {
    get: [OpKind.get, a, 'U+DDDD+'],
    exists: [OpKind.exists, a, 'U+DDDD+'],
    'batchGet of a and b': [OpKind.batchGet, encodeKeyList([a, Buffer.from('b')]), 'U+DDDD+'],
    'batchGet of b': [OpKind.batchGet, encodeKeyList([Buffer.from('b')]), 'U+DD+D+'],
    'scan of all': [OpKind.scan, scan(none, none), 'U+DDDD+'],
    'scan from b to c': [OpKind.scan, scan(Buffer.from('b'), c), 'U+DD+D+'],
    'scan from b to d': [OpKind.scan, scan(Buffer.from('b'), Buffer.from('d')), 'U+DDDD+'],
    'scan of the prefix b1': [OpKind.scan, scan(none, none, Buffer.from('b1')), 'U+DD+D+'],
    'copy of all': [OpKind.copy, copy(none, none), 'U+DDDD+'],
    'copy from b to c': [OpKind.copy, copy(Buffer.from('b'), c), 'U+DD+D+'],
    'watch without a stream': [OpKind.watch, scan(none, none), 'U++++++'],
    set: [OpKind.write, write([set]), 'UD+DDD+'],
    'set of a and b': [OpKind.write, write([set, { ...set, key: Buffer.from('b') }]), 'UD+DDD+'],
    'set of b': [OpKind.write, write([{ ...set, key: Buffer.from('b') }]), 'UD+D+D+'],
    delete: [OpKind.write, write([{ kind: 'delete', key: a }]), 'UD+DDD+'],
    touch: [OpKind.write, write([{ kind: 'touch', key: a, expireInMs: 0 }]), 'UD+DDD+'],
    fold: [OpKind.write, write([fold]), 'UD+DDD+'],
    'fold with its result': [OpKind.write, write([fold], { report: true }), 'UDDDDD+'],
    swap: [OpKind.write, write([{ kind: 'swap', key: a, expected: null, value: null }]), 'UDDDDD+'],
    check: [OpKind.write, write([], { checks: [{ key: a, revision: 0 }] }), 'U+DDDD+'],
    'set with a check': [OpKind.write, write([set], { checks: [{ key: a, revision: 0 }] }), 'UDDDDD+'],
    'deletion from b to c': [OpKind.write, write([{ kind: 'deleteRange', key: Buffer.from('b'), end: c }]), 'UD+D+D+'],
    'deletion from b to c, of a range up to d': [
      OpKind.write,
      write([{ kind: 'deleteRange', key: Buffer.from('b'), end: c }], { rangeEnd: Buffer.from('d') }),
      'UD+DDD+',
    ],
    'deletion from b to c, of a range from a': [
      OpKind.write,
      write([{ kind: 'deleteRange', key: Buffer.from('b'), end: c }], { rangeStart: a }),
      'UD+DDD+',
    ],
    'deletion from b to d, of a range up to c': [
      OpKind.write,
      write([{ kind: 'deleteRange', key: Buffer.from('b'), end: Buffer.from('d') }], { rangeEnd: c }),
      'UD+DDD+',
    ],
    prepare: [OpKind.write, step({ $case: 'prepare', value: { id, primaryKey: a, clock: 0 } }, [set]), 'UD+DDD+'],
    'prepare in the name of another user': [
      OpKind.write,
      step({ $case: 'prepare', value: { id: { sessionId: 1_022, number: 1 }, primaryKey: a, clock: 0 } }, [set]),
      'UDDDDDD',
    ],
    'set in a session without an owner': [OpKind.write, write([set], { sessionId: 1_024, sequence: 1 }), 'UDDDDDD'],
    'set in the session of another user': [OpKind.write, write([set], { sessionId: 1_022, sequence: 1 }), 'UDDDDDD'],
    'commit that names a key of others': [
      OpKind.write,
      step({ $case: 'commit', value: { id, primaryKey: bb, earliest: 0, latest: 0, keys: [a] } }, [setB]),
      'UD+DDD+',
    ],
    'group commit with the ticket of another user': [
      OpKind.write,
      step(
        {
          $case: 'commit',
          value: {
            id,
            primaryKey: bb,
            earliest: 0,
            latest: 0,
            keys: [],
            group: {
              members: [
                { sessionId: 1_022, sequence: 1, ackedBelow: 0, isRecent: true, operands: Buffer.of(), positions: [] },
              ],
            },
          },
        },
        [setB],
      ),
      'UDDDDDD',
    ],
    'question about a transaction of the writer': [OpKind.write, ask(writersSession), 'UD+DDDD'],
    'question about one of nobody in particular': [OpKind.write, ask(1_024), 'UDDDDDD'],
    'end of a transaction of the writer': [OpKind.write, settle(writersSession), 'UD+DDDD'],
    'end of one of nobody in particular': [OpKind.write, settle(1_024), 'UDDDDDD'],
  };
}

t.test('every operation is authorized against all keys that it touches', async (t) => {
  const guarded = await GuardedWorld.start();
  const { world } = guarded;
  const callers = await callersOf(guarded);
  const shardId = must(world.shardIds()[0], 'the first shard');
  const leader = must(world.leaderOf(shardId).store, 'a running store');
  const follower = must(
    world.cluster.running().find(({ store }) => store !== leader),
    'another store',
  ).store;
  const sessions = new Map([
    ['nobody', 0],
    ['admin', await guarded.sessionOf('root')],
  ]);
  for (const column of columns.slice(1, -2)) sessions.set(column, await guarded.sessionOf(column));
  const lettersAt = async (store: Store, name: string): Promise<string> => {
    let found = '';
    for (const column of columns.slice(0, -1)) {
      const { token } = must(callers.get(column), column);
      const tokenHash = token === undefined ? null : hashToken(token);
      const [kind, body] = must(listOperations(must(sessions.get(column), column))[name], name);
      found += await world.resolve(letterAt(store, { shardId, kind, body }, { identity: anonymous, tokenHash }));
    }
    return found;
  };
  const deleted = { identity: { kind: 'user', name: 'deleted' }, tokenHash: null } as const;
  for (const [name, [kind, body, letters]] of Object.entries(listOperations(writersSession))) {
    t.equal(await lettersAt(leader, name), letters, name);
    // A follower authorizes before it forwards, because the leader does not know the original user.
    t.equal(await lettersAt(follower, name), letters, `${name}, sent to a follower`);
    if (kind === OpKind.watch) continue;
    const letter = await world.resolve(letterAt(leader, { shardId, kind, body }, deleted));
    t.equal(letter, 'D', `${name}, by the certificate of a user that there is not`);
  }
});

t.test('no user can write in a server session, which carries Redis and Deno KV writes', async (t) => {
  const guarded = await GuardedWorld.start();
  const { world, admin } = guarded;
  const reader = await guarded.user('reader', [Permission.READ]);
  const { name } = must(world.cluster.placements[0], 'a placement machine');
  const headers = { [certificateKey]: 'URI:skerry://store' };
  const channel = world.cluster.net.rpc.dial('someone', new VirtualRuntime(world.clock, 5), headers)(name);
  const request = { clusterId: admin.clusterId, count: 1, session: true };
  const { firstId } = await world.resolve(channel.unary(PlacementService.allocateIds, request, { timeoutMs: 5_000 }));
  const shardId = must(world.shardIds()[0], 'the first shard');
  const store = must(world.leaderOf(shardId).store, 'a running store');
  // Otherwise the server's own write with this sequence number would be dropped as a duplicate.
  const checks = [{ key: Buffer.from('a'), revision: 0 }];
  const write = { sequence: 1, ackedBelow: 0, retry: false, partOf: [], mutations: [], checks };
  const letterOfReader = (sessionId: number): Promise<string> => {
    const op = { shardId, kind: OpKind.write, body: encodeWriteCommand({ ...write, sessionId }) };
    return world.resolve(letterAt(store, op, { identity: anonymous, tokenHash: hashToken(reader.token) }));
  };
  t.equal(await letterOfReader(firstId), 'D');
  t.equal(await letterOfReader(0), '+');
  admin.close();
});

t.test('a session from before the creation of its user is reserved for that user', async (t) => {
  const guarded = await GuardedWorld.start();
  const { world, admin } = guarded;
  const { name } = must(world.cluster.placements[0], 'a placement machine');
  const headers = { [certificateKey]: 'URI:skerry://user/web' };
  const channel = world.cluster.net.rpc.dial('web', new VirtualRuntime(world.clock, 5), headers)(name);
  await world.resolve(admin.changeAccess({ $case: 'require', value: false }));
  const request = { clusterId: admin.clusterId, count: 1, session: true };
  const { error, firstId } = await world.resolve(
    channel.unary(PlacementService.allocateIds, request, { timeoutMs: 5_000 }),
  );
  t.equal(error, undefined);
  await world.resolve(admin.changeAccess({ $case: 'require', value: true }));
  const lookalike = must(
    Array.from({ length: 10_000 }, (_, n) => `app${n}`).find((other) => crc32(other) % 1024 === crc32('web') % 1024),
    'a name with the same hash',
  );
  for (const user of ['web', 'report', lookalike]) await guarded.user(user, [Permission.WRITE]);
  const shardId = must(world.shardIds()[0], 'the first shard');
  const store = must(world.leaderOf(shardId).store, 'a running store');
  const mutations = [{ kind: 'delete', key: Buffer.from('a') }] as const;
  const write = { sessionId: firstId, sequence: 1, ackedBelow: 0, retry: false, partOf: [], mutations };
  const op = { shardId, kind: OpKind.write, body: encodeWriteCommand(write) };
  const letterOfUser = (user: string): Promise<string> =>
    world.resolve(letterAt(store, op, { identity: { kind: 'user', name: user }, tokenHash: null }));
  t.equal(await letterOfUser('report'), 'D');
  t.equal(await letterOfUser(lookalike), 'D');
  t.equal(await letterOfUser('web'), '+');
  admin.close();
});

/** Returns the result letter for an operation at a store. */
function letterAt({ kv }: Store, op: Pick<WireOp, 'shardId' | 'kind' | 'body'>, by: Credentials): Promise<string> {
  return new Promise((resolve) => {
    const respond = (_op: object, result: ResultKind, content: Buffer): void =>
      resolve(result === ResultKind.error ? letterOf(decodeErrorResult(content)) : '+');
    kv.execute({ ...emptyOp, ...op, allowForward: true }, { ...by, load: null, respond });
    kv.flush();
  });
}
