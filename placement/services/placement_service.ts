import type { ServerWritableStream } from '@grpc/grpc-js';
import { supportedVersions, unreportedVersions } from '../../src/model/cluster_version.js';
import {
  keyspaceNotFound,
  placementUnavailable,
  serverIsBusy,
  shardNotFound,
  type TypedError,
} from '../../src/model/wire_errors.js';
import type { PlacementServer, WatchRoutesRequest, WatchRoutesResponse } from '../../src/gen/skerry/v1/placement.js';
import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import { idsPerCallMax, lookupLeaderWaitMs } from '../limits.js';
import { makeDefaultKeyspace } from '../leader/keyspace_creation.js';
import type { PlacementMember } from '../group/placement_member.js';
import { discardsIn } from '../recovery/range_records.js';
import { defaultKeyspaceName, type KeyspaceRecord } from '../state/state_records.js';
import type { WatchSink } from '../leader/route_feed.js';
import { rejectArgument, TypedFailure } from '../typed_failure.js';
import { keyspaceToWire, buildRoute } from '../calls/convert.js';
import {
  identifyCaller,
  isForwarded,
  authorizeRequest,
  callerGeneration,
  findGenerationError,
} from '../calls/call_guard.js';
import { keyspaceRestoring } from '../state/restore_phase.js';
import { checkGeneration, checkOwner, checkRegistration, findTimingError, findVersionError } from './store_checks.js';
import { checkRegisteringDirectory, mayReclaimAddress } from './directory_checks.js';
import { checkNotForeign, findEmptyClusterError } from './empty_cluster.js';
import { listRoutes, listStores } from './route_pages.js';
import { allocateSession } from './session_ids.js';
import { StoreFrameQueue } from './store_frame_queue.js';
import { StoreSessionCall } from './store_session.js';
import { atLeader, catchUp, findClusterError, local, type UnaryContext } from '../calls/unary.js';

/** The service for stores and routing clients. */
export function placementService(member: PlacementMember): PlacementServer {
  const methods = PlacementService;
  const storeFrames = new StoreFrameQueue();
  return {
    getClusterInfo: local(member, methods.getClusterInfo, (_request, { caller, metadata }) => ({
      // A client must not adopt the id of such a cluster. Servers use the other fields regardless.
      error: (isForwarded({ metadata }) ? null : findEmptyClusterError(member)) ?? undefined,
      clusterId: member.state.clusterId,
      members: [...member.members()],
      leaderId: member.leaderId(),
      memberId: member.options.memberId,
      memberList: member.memberList(),
      supportedVersions,
      clusterVersion: member.state.clusterVersion,
      certificates: caller.author.isServer ? member.options.seenCertificates?.report(member.access) : undefined,
      timeMs: Math.max(0, Math.round(member.options.runtime.wallMs())),
    })),
    // The leader bootstraps the cluster by itself. This call waits until it has.
    bootstrap: atLeader(member, methods.bootstrap, async (_request, ctx) => {
      await member.waiters.wait(() => member.state.clusterId !== 0, ctx.remainingMs());
      if (member.state.clusterId === 0) throw new TypedFailure(placementUnavailable(member.leaderAddress()));
      checkNotForeign(member);
      return { clusterId: member.state.clusterId, clusterVersion: member.state.clusterVersion };
    }),
    registerStore: atLeader(member, methods.registerStore, async (request, { work }) => {
      checkGeneration(member, request);
      checkRegistration(member, request);
      if (request.storeId === 0) checkNotForeign(member);
      const refusal = checkRegisteringDirectory(member, work, request);
      const refused = refusal === null ? null : { storeId: 0, clusterId: 0, ...refusal };
      if (refused !== null && !mayReclaimAddress(member, work, request)) return refused;
      checkOwner(request, work);
      const { storeId, address, labels, version, engine, directoryId, raftTiming } = request;
      const error = findVersionError(member, storeId, request) ?? findTimingError(member, work, storeId, raftTiming);
      if (error !== null) throw new TypedFailure(error);
      const id = await member.proposer.propose({
        kind: 'registerStore',
        storeId,
        address,
        labels,
        version,
        engine,
        directoryId,
        supportedVersions: request.supportedVersions ?? unreportedVersions,
      });
      return refused ?? { storeId: id, clusterId: member.state.clusterId };
    }),
    allocateIds: atLeader(member, methods.allocateIds, async (request, { caller }) => {
      const { count, session } = request;
      if (count < 1 || count > (session ? 1 : idsPerCallMax)) rejectArgument('count', 'COUNT_OUT_OF_RANGE');
      const firstId = session
        ? allocateSession(member, caller)
        : member.proposer.propose({ kind: 'allocateIds', count });
      return { firstId: await firstId, count };
    }),
    getKeyspace: getKeyspaceHandler(member),
    lookupRoute: local(member, methods.lookupRoute, async ({ keyspaceId, encodedKey }, ctx) => {
      await requireKeyspace(ctx, keyspaceId);
      const shard = member.state.shards.at(keyspaceId, encodedKey);
      // One half of a split has not been reported yet. The caller retries.
      if (shard === undefined) throw new TypedFailure(shardNotFound(0));
      const route = buildRoute(shard, member.leaders);
      return { route, stores: listStores(member.state, [route]) };
    }),
    listRoutes: local(member, methods.listRoutes, async (request, ctx) => {
      await requireKeyspace(ctx, request.keyspaceId);
      return listRoutes(member.state, member.leaders, request);
    }),
    getShardById: local(member, methods.getShardById, async (request, ctx) => {
      checkGeneration(member, request);
      const { shardId, keyspaceId, startKey, isBefore = false, acceptsUnconfirmed = false } = request;
      const byId = await findUpToDate(ctx, () => member.state.shards.get(shardId));
      // The shard may have been merged into another one. If the caller passed its start key, return the shard
      // that now holds that key.
      const { state } = member;
      // The record could start a new half that a recovery is about to discard (store/replicas/new_halves.ts).
      if (isBefore && acceptsUnconfirmed && [...state.recoveries.all()].some((step) => discardsIn(step, keyspaceId)))
        throw new TypedFailure(shardNotFound(shardId));
      const byKey = isBefore ? state.shards.before(keyspaceId, startKey) : state.shards.at(keyspaceId, startKey);
      // A store would destroy a replica that looks merged away, although a recovery still needs its rows.
      const isNeeded = (): boolean => [...state.recoveries.all()].some(({ range }) => range?.from.shardId === shardId);
      const shard = byId ?? (isNeeded() ? undefined : (state.shards.findMergeTarget(shardId) ?? byKey));
      if (shard === undefined) {
        const owner = keyspaceId === 0 ? member.droppedShards.findKeyspace(shardId) : keyspaceId;
        throw new TypedFailure(state.wasDropped(owner) ? keyspaceNotFound('', owner) : shardNotFound(shardId));
      }
      // Stores of every release destroy replicas because of this response, and keep them without one.
      if (shard.isUnconfirmed === true && !acceptsUnconfirmed) throw new TypedFailure(shardNotFound(shardId));
      return { route: buildRoute(shard, member.leaders) };
    }),
    watchRoutes: (call) => watchRoutes(member, call),
    storeSession: (call) => new StoreSessionCall(member, storeFrames, call).serve(),
  };
}

/** The first lookup of the default keyspace creates it. */
function getKeyspaceHandler(member: PlacementMember): PlacementServer['getKeyspace'] {
  // A restore reserves the names of its keyspaces before it creates them.
  const isReserved = (name: string): boolean => member.state.restores.isReserved(name);
  const getKeyspace = local(member, PlacementService.getKeyspace, async (request, ctx) => {
    const { name, isRestore = false, linearizable = false } = request;
    if (linearizable) {
      await member.waiters.wait(() => member.leaderId() !== 0, Math.min(lookupLeaderWaitMs, ctx.remainingMs()));
      await catchUp(ctx, lookupLeaderWaitMs);
    }
    const find = (): KeyspaceRecord | undefined => visible(member.state.keyspaces.named(name));
    const keyspace = await findUpToDate(ctx, () => {
      const found = find();
      return found === undefined || isRestore || !member.state.restores.hides(found) ? found : undefined;
    });
    if (keyspace === undefined) {
      const exists = find() !== undefined;
      const isHidden = exists || (!isRestore && isReserved(name));
      throw new TypedFailure(isHidden ? keyspaceRestoring(name, exists) : keyspaceNotFound(name, 0));
    }
    return { keyspace: keyspaceToWire(keyspace) };
  });
  const getDefaultKeyspace = atLeader(member, PlacementService.getKeyspace, async (_request, ctx) => {
    const keyspace = await makeDefaultKeyspace(ctx);
    // A restore may have reserved the name while this call waited for stores.
    if (member.state.restores.hides(keyspace)) throw new TypedFailure(keyspaceRestoring(keyspace.name, true));
    return { keyspace: keyspaceToWire(keyspace) };
  });
  return (call, callback) => {
    const isFirstUse = call.request.name === defaultKeyspaceName && !member.state.metaRecord.hadDefaultKeyspace;
    (isFirstUse && !isReserved(defaultKeyspaceName) ? getDefaultKeyspace : getKeyspace)(call, callback);
  };
}

/** Hides a keyspace that does not have all of its shards. */
function visible(keyspace: KeyspaceRecord | undefined): KeyspaceRecord | undefined {
  return keyspace?.phase === 'planning' || keyspace?.phase === 'reserved' ? undefined : keyspace;
}

/** Retries a failed lookup after catching up, because this member may lag or may have lost leadership. */
async function findUpToDate<T>(ctx: UnaryContext, find: () => T | undefined): Promise<T | undefined> {
  const found = find();
  if (found !== undefined) return found;
  await catchUp(ctx);
  return find();
}

async function requireKeyspace(ctx: UnaryContext, keyspaceId: number): Promise<void> {
  const found = await findUpToDate(ctx, () => visible(ctx.member.state.keyspaces.get(keyspaceId)));
  if (found === undefined) throw new TypedFailure(keyspaceNotFound('', keyspaceId));
}

function watchRoutes(
  member: PlacementMember,
  call: ServerWritableStream<WatchRoutesRequest, WatchRoutesResponse>,
): void {
  const { clusterId, keyspaceId, shardsMax } = call.request;
  const mirror = isForwarded(call);
  // A mirror receives all routes on behalf of another member's watchers, so it is authorized as a server
  // call.
  const { path } = mirror ? PlacementService.storeSession : PlacementService.watchRoutes;
  const denied = (): TypedError | null => authorizeRequest(member, path, call.request, identifyCaller(member, call));
  const rejection =
    denied() ??
    (mirror ? null : findEmptyClusterError(member)) ??
    findClusterError(member.state.clusterId, clusterId) ??
    findGenerationError(member, callerGeneration(call)) ??
    (member.isOutdated || (mirror && member.leading === null) ? placementUnavailable(member.leaderAddress()) : null) ??
    (keyspaceId !== 0 && visible(member.state.keyspaces.get(keyspaceId)) === undefined
      ? keyspaceNotFound('', keyspaceId)
      : null);
  const sink: WatchSink = {
    write: (frame) => call.write(frame),
    end: () => call.end(),
    isStillAuthorized: () => denied() === null,
  };
  const watcher = rejection === null ? member.feed.watch(keyspaceId, mirror, sink, shardsMax) : null;
  if (watcher === null) {
    const error = rejection ?? serverIsBusy('placement.watchers', member.feed.nextRetryDelayMs());
    call.write({ error, routes: [], stores: [], initialDone: false, memberList: undefined });
    call.end();
    return;
  }
  call.on('drain', () => watcher.drained());
  call.on('cancelled', () => watcher.close());
  call.on('error', () => watcher.close());
  call.on('close', () => watcher.close());
}
