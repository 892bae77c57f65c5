import type { AncestryTracker } from '../../src/consensus/log/ancestry/ancestry_tracker.js';
import type { RegisterStoreRequest } from '../../src/gen/skerry/v1/placement.js';
import { currentRunId, judgeAncestry, type Ancestry } from '../../src/model/ancestry.js';
import { failedPrecondition, placementUnavailable, type TypedError } from '../../src/model/wire_errors.js';
import type { GenerationCheck } from '../members/generation_check.js';
import type { ClusterState } from '../state/cluster_state.js';

/*
 * A store that calls the leader and the leader itself may both run on copies of their data directories
 * (src/model/ancestry.ts). These checks precede all others, because an old state of placement would reject a
 * healthy store that it does not know.
 */

interface Member {
  readonly state: Pick<ClusterState, 'stores' | 'shards'>;
  readonly generationCheck?: Pick<GenerationCheck, 'checkRestore'>;
  readonly options: {
    readonly memberId: number;
    readonly ancestry: Pick<AncestryTracker, 'stores' | 'check' | 'present' | 'restoreName'>;
  };
}

interface Leadership {
  readonly sessions: { has(storeId: number): boolean };
}

type Caller = Pick<RegisterStoreRequest, 'storeId' | 'lineage' | 'witnessedMembers'>;

interface Refusal {
  readonly error: TypedError;
  /** The store needs this record to confirm that its directory is a copy. */
  readonly witnessed?: Ancestry | undefined;
}

export function checkSessionDirectory(member: Member, work: Leadership, frame: Caller): Refusal | null {
  const isKnown = member.state.stores.get(frame.storeId) !== undefined;
  return (isKnown ? admitStore(member, work, frame) : null) ?? checkOwnDirectory(member, frame);
}

export function checkRegisteringDirectory(
  member: Member,
  work: Leadership,
  request: Caller & Pick<RegisterStoreRequest, 'directoryId'>,
): Refusal | null {
  const { storeId, directoryId } = request;
  if (storeId === 0) return checkNewDirectory(member, directoryId);
  // The proposal rejects an unknown store or another directory, whose ancestry must not be recorded.
  const isKnown = member.state.stores.get(storeId)?.directoryId === directoryId;
  const refusal = isKnown && !isConnectedRun(member, work, request) ? admitStore(member, work, request) : null;
  return refusal ?? checkOwnDirectory(member, request);
}

/**
 * An original whose copy placement has followed stays refused until a peer accepts it. Its peers dial the
 * recorded address, so it must get that address back once the copy has gone.
 */
export function mayReclaimAddress(
  { state, options }: Member,
  { sessions }: Leadership,
  { storeId, address, lineage: ancestry }: RegisterStoreRequest,
): boolean {
  if (ancestry === undefined || sessions.has(storeId) || state.stores.get(storeId)?.address === address) return false;
  return judgeAncestry(ancestry, options.ancestry.stores.recall(storeId)) === 'displaced';
}

/** A repeated registration gets the same id, but not after a store has run with that id. */
function checkNewDirectory({ state, options }: Member, directoryId: string): Refusal | null {
  const storeId = state.stores.withDirectory(directoryId)?.storeId;
  if (storeId === undefined) return null;
  // Even without a record of its ancestry, a store that has replicas must not start with an empty log.
  if (options.ancestry.stores.recall(storeId) === undefined && state.shards.idsOn(storeId).size === 0) return null;
  const message = `store ${storeId} has registered with another copy of this data directory; use an empty one`;
  return { error: failedPrecondition('DIRECTORY_DUPLICATED', message, [storeId]) };
}

/** The frames of such a store overtake its registration, which would then seem to have gone back. */
function isConnectedRun(
  { options }: Member,
  { sessions }: Leadership,
  { storeId, lineage: ancestry }: Caller,
): boolean {
  const witnessed = options.ancestry.stores.recall(storeId);
  if (ancestry === undefined || witnessed === undefined) return false;
  return sessions.has(storeId) && currentRunId(ancestry) === currentRunId(witnessed);
}

/** Checks the ancestry of a store, and records it. */
function admitStore(
  { options }: Member,
  { sessions }: Leadership,
  { storeId, lineage: ancestry }: Caller,
): Refusal | null {
  if (ancestry === undefined) return null;
  const witness = options.ancestry.stores;
  const admission = witness.admit(storeId, ancestry, sessions.has(storeId));
  if (admission === 'admitted') return null;
  const witnessed = witness.recall(storeId);
  if (admission === 'deferred') {
    const message = `another process is still connected as store ${storeId}`;
    return { error: { ...placementUnavailable(''), message }, witnessed };
  }
  const message = `store ${storeId} has run with another copy of its data directory`;
  return { error: failedPrecondition('DIRECTORY_DUPLICATED', message, [storeId]), witnessed };
}

/** The store keeps serving and tries another member. This one exits if its directory is the copy. */
function checkOwnDirectory(
  { options, generationCheck }: Member,
  { storeId, witnessedMembers }: Caller,
): Refusal | null {
  const { memberId, ancestry } = options;
  const witnessed = witnessedMembers?.byMemberId[memberId];
  // A request must not stop this member unless its sender has really seen the log.
  if (witnessed?.logId !== ancestry.present().logId) return null;
  if (generationCheck?.checkRestore(storeId, witnessedMembers) === false) {
    const message =
      `placement member ${memberId} was restored to an older state than store ${storeId} has seen: run skerry recover ` +
      `placement, or give up that state and start the store with --accept-restore ${ancestry.restoreName ?? 'NAME'}`;
    return { error: { ...placementUnavailable(''), message } };
  }
  if (ancestry.check(witnessed, `store ${storeId}`)) return null;
  const message = `placement member ${memberId} has run with another copy of its data directory`;
  return { error: { ...placementUnavailable(''), message } };
}
