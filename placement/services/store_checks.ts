import { machineLabelKey } from '../../src/model/store_labels.js';
import { unreportedVersions, versionConflict } from '../../src/model/cluster_version.js';
import { type RaftTiming, timingConflict } from '../../src/model/raft_timing.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import { failedPrecondition, placementUnavailable, storeNotFound } from '../../src/model/wire_errors.js';
import type { RegisterStoreRequest, StoreSessionRequest } from '../../src/gen/skerry/v1/placement.js';
import { isWildcard, wildcardProblem } from '../../src/net/transport/port/host_port.js';
import { addressBytesMax, labelBytesMax, labelsPerStoreMax } from '../limits.js';
import type { LeaderWork } from '../leader/leader_work.js';
import type { PlacementMember } from '../group/placement_member.js';
import { storeRemoved } from '../state/tables/store_table.js';
import { rejectPrecondition, rejectArgument, TypedFailure } from '../typed_failure.js';
import { findGenerationError } from '../calls/call_guard.js';
import { checkStoreTexts } from '../calls/text_checks.js';

/* The checks that a store must pass to register or to open a session. */

export function checkRegistration({ state }: PlacementMember, request: RegisterStoreRequest): void {
  const bytes = (text: string): number => Buffer.byteLength(text, 'utf8');
  if (request.address === '') rejectArgument('address', 'ADDRESS_EMPTY');
  if (isWildcard(request.address)) rejectArgument('address', 'ADDRESS_WILDCARD', wildcardProblem(request.address));
  if (bytes(request.address) > addressBytesMax) rejectArgument('address', 'ADDRESS_TOO_LONG');
  if (request.directoryId === '') rejectArgument('directory_id', 'DIRECTORY_ID_EMPTY');
  if (bytes(request.directoryId) > labelBytesMax) rejectArgument('directory_id', 'DIRECTORY_ID_TOO_LONG');
  const configured = request.labels.length - Number(request.labels.some(({ key }) => key === machineLabelKey));
  if (configured > labelsPerStoreMax) rejectArgument('labels', 'TOO_MANY_LABELS');
  for (const { key, value } of request.labels) {
    if (key === '' || value === '') rejectArgument('labels', 'LABEL_EMPTY');
    if (bytes(key) > labelBytesMax || bytes(value) > labelBytesMax) rejectArgument('labels', 'LABEL_TOO_LONG');
  }
  if (new Set(request.labels.map((l) => l.key)).size !== request.labels.length) rejectArgument('labels', 'LABEL_TWICE');
  checkStoreTexts(state, request);
}

/** A store may register any address, unless another connected store already advertises it. */
export function checkOwner({ address, directoryId }: RegisterStoreRequest, work: LeaderWork): void {
  const owner = work.view.state.stores.atAddress(address);
  if (owner === undefined || owner.directoryId === directoryId || owner.state === 'tombstone') return;
  const { storeId } = owner;
  if (work.advertises(storeId, address)) {
    const message =
      `store ${storeId} is connected and advertises ${address}: ` + 'give this store an advertise_address of its own';
    rejectPrecondition('ADDRESS_TAKEN', message, [storeId]);
  }
  // A new leader does not know yet which stores are connected. The store retries.
  if (!work.view.isWarmedUp()) throw new TypedFailure(placementUnavailable(''));
}

/**
 * Compares a store's Raft timing with that of the stores that have a session. If all registered stores
 * counted, a cluster could never change its timing. Two stores that register concurrently miss each other, so
 * the check is repeated when a session opens.
 */
export function findTimingError(
  { state }: PlacementMember,
  { sessions, view }: LeaderWork,
  storeId: number,
  timing: RaftTiming | undefined,
): TypedError | null {
  const name = storeId === 0 ? 'this store' : `store ${storeId}`;
  for (const { storeId: otherId } of state.stores.all()) {
    if (otherId === storeId || !sessions.has(otherId)) continue;
    const conflict = timingConflict(name, timing, `store ${otherId}`, view.report(otherId)?.raftTiming);
    if (conflict !== null) return failedPrecondition('RAFT_TIMING_DIFFERS', conflict, [otherId]);
  }
  return null;
}

/** Records the call of a store that may belong to another cluster (empty_cluster.ts). */
export function noteForeignStore(
  { clusterId, foreignStores, options }: PlacementMember,
  frame: StoreSessionRequest,
): void {
  if (frame.clusterId === 0 || frame.clusterId === clusterId) return;
  const store = { clusterId: frame.clusterId, address: (frame.store?.address ?? '').slice(0, addressBytesMax) };
  if (!foreignStores.recordCall(store, options.runtime.nowMs()) || clusterId === 0) return;
  options.logger.error(
    store,
    'a store of another cluster is calling; if placement lost its data, see skerry recover placement',
  );
}

export function checkGeneration(member: PlacementMember, request: Pick<StoreSessionRequest, 'generation'>): void {
  const rejection = findGenerationError(member, request.generation);
  if (rejection !== null) throw new TypedFailure(rejection);
}

export function findVersionError(
  { state }: PlacementMember,
  storeId: number,
  { supportedVersions = unreportedVersions }: Partial<Pick<RegisterStoreRequest, 'supportedVersions'>>,
): TypedError | null {
  const name = storeId === 0 ? 'this store' : `store ${storeId}`;
  const conflict = versionConflict(name, supportedVersions, state.clusterVersion);
  return conflict === null ? null : failedPrecondition('VERSION_UNSUPPORTED', conflict);
}

export function findStoreError({ state }: PlacementMember, storeId: number): TypedError | null {
  if (state.wasRemoved(storeId)) return storeRemoved(storeId);
  return state.stores.get(storeId) === undefined ? storeNotFound(storeId) : null;
}
