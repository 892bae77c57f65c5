import type { handleUnaryCall, MethodDefinition } from '@grpc/grpc-js';
import { toError } from '../../src/base/thrown.js';
import {
  clusterMismatch,
  failedPrecondition,
  permissionDenied,
  requirements,
  type TypedError,
} from '../../src/model/wire_errors.js';
import { EngineError } from '../../src/storage/engine.js';
import type { CatalogUpdate } from '../../src/gen/skerry/v1/placement.js';
import {
  type DescribeStoreRequest,
  type DescribeStoreResponse,
  type FenceRequest,
  type FenceResponse,
  type ListReplicasRequest,
  type ListReplicasResponse,
  type PlacementRecoveryServer,
  PlacementRecoveryService,
} from '../../src/gen/skerry/v1/placement_recovery.js';
import type { GrpcService } from '../../src/net/transport/port/grpc_server.js';
import { getCallIdentity } from '../../src/net/transport/port/tls_acceptor.js';
import { replicasPerPageMax } from '../limits.js';
import type { Store } from '../store.js';
import type { StoreParts } from '../store_parts.js';
import type { StoreDescription } from './registration.js';

interface RecoveryServiceOptions extends Pick<StoreParts, 'logger' | 'fatal'> {
  readonly store: Store;
  readonly description: () => StoreDescription;
  /** True with TLS. Without it servers cannot authenticate, and calls between servers are open to anyone. */
  readonly serversAreAuthenticated: boolean;
}

/** The store's side of a placement recovery (placement/rebuild/rebuild_placement.ts). */
export function placementRecoveryService(options: RecoveryServiceOptions): GrpcService {
  const methods = PlacementRecoveryService;
  const implementation: PlacementRecoveryServer = {
    describeStore: serve(options, methods.describeStore, (request) => describe(options, request)),
    listReplicas: serve(options, methods.listReplicas, (request) => Promise.resolve(listReplicas(options, request))),
    fence: serve(options, methods.fence, (request) => fence(options, request)),
  };
  return { definition: methods, implementation };
}

/** Authorizes a call and checks its cluster id, if it has one. */
function serve<Request extends object, Reply extends { error: TypedError | undefined }>(
  { serversAreAuthenticated, description, fatal }: RecoveryServiceOptions,
  method: MethodDefinition<Request, Reply>,
  handle: (request: Request) => Promise<Reply>,
): handleUnaryCall<Request, Reply> {
  return (call, callback) => {
    const reject = (error: TypedError): void =>
      callback(null, { ...method.responseDeserialize(Buffer.alloc(0)), error });
    const caller = getCallIdentity(call);
    const { clusterId } = description();
    const wantedId = 'clusterId' in call.request ? Number(call.request.clusterId) : clusterId;
    if (serversAreAuthenticated && (caller.kind !== 'server' || caller.role !== 'placement')) {
      const message = 'only a placement member may do this: use its certificate (skerry://placement)';
      reject({ ...permissionDenied(caller.kind === 'user' ? caller.name : '', requirements.server, 0), message });
    } else if (wantedId !== clusterId) {
      reject(clusterMismatch(wantedId, clusterId));
    } else {
      handle(call.request).then(
        (reply) => callback(null, reply),
        (error: unknown) => fatal(toError(error)),
      );
    }
  };
}

async function describe(
  options: RecoveryServiceOptions,
  { withCatalog, anchored }: DescribeStoreRequest,
): Promise<DescribeStoreResponse> {
  const { store, description } = options;
  if (anchored !== undefined) await store.noteAnchoredMember(anchored);
  const catalog = withCatalog ? await readCatalog(options) : null;
  return {
    error: undefined,
    store: {
      ...description(),
      supportedVersions: undefined,
      witnessedMembers: store.session.witnessedMembers(),
    },
    clusterVersion: store.clusterVersion,
    memberList: store.addresses.memberList,
    connected: store.session.connected,
    catalog: catalog ?? undefined,
    acceptsRestore: store.acceptsRestore,
  };
}

/** An unreadable catalog must not stop the store, because the other stores have copies. */
async function readCatalog({ store, logger }: RecoveryServiceOptions): Promise<CatalogUpdate | null> {
  try {
    return await store.catalog.read();
  } catch (err) {
    if (!(err instanceof EngineError)) throw err;
    logger.warn({ err }, 'cannot read the catalog for a placement recovery');
    return null;
  }
}

function listReplicas({ store }: RecoveryServiceOptions, { afterShardId }: ListReplicasRequest): ListReplicasResponse {
  const shards = [...store.replicas.machines(), ...store.replicas.quarantined()]
    .filter(({ shardId, shard, phase }) => shardId > afterShardId && shard.keyspaceId !== 0 && phase !== 'removed')
    .map(({ shard }) => shard)
    .sort((a, b) => a.shardId - b.shardId);
  return { error: undefined, shards: shards.slice(0, replicasPerPageMax), more: shards.length > replicasPerPageMax };
}

async function fence({ store, logger }: RecoveryServiceOptions, { memberList }: FenceRequest): Promise<FenceResponse> {
  const known = store.addresses.memberList;
  const generation = memberList?.generation ?? 0;
  if (store.session.connected) {
    return { error: failedPrecondition('PLACEMENT_ALIVE', 'the store is connected to a placement leader') };
  }
  if (
    memberList === undefined ||
    generation <= (known?.generation ?? 0) ||
    memberList.version <= (known?.version ?? 0)
  ) {
    return { error: failedPrecondition('GENERATION_TAKEN', 'the store is already part of another placement recovery') };
  }
  await store.addresses.updateMembers(memberList);
  logger.warn({ generation, members: memberList.members }, 'placement is being recovered: ignoring its old members');
  return { error: undefined };
}
