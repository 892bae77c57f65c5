import type { AncestryTracker } from '../../src/consensus/log/ancestry/ancestry_tracker.js';
import { readableVersions } from '../../src/model/cluster_version.js';
import { failedPrecondition, type TypedError } from '../../src/model/wire_errors.js';
import { DirectoryFault } from '../../src/model/only_copy.js';
import { type MemberDirectoryId, MembersMeetRequest, MembersMeetResponse } from '../../src/gen/skerry/v1/members.js';
import { responseOrNull } from '../members/member_connections.js';
import { type FirstDirectory, MemberDirectoryError, type MemberIdentity } from './member_directory.js';

/**
 * Tracks which data directory belongs to which placement member. Raft relies on a member's disk to remember
 * its votes and acknowledgements. A member that came back under its id with an empty directory could vote
 * twice in one term, and acknowledged entries could be lost. A new directory therefore registers with the
 * other members (an introduction) before it participates in Raft. Every member persists the first directory
 * id that it saw for each member id.
 *
 *      new directory ─▶ introduces itself ─┬─▶ enough members recorded it ─▶ participates permanently
 *                           ▲     │        └─▶ a member knows another directory for this id ─▶ rejected
 *                           └─────┘ too few respond
 *
 * The number of members that must record it depends on the group:
 *
 * - When the group is first formed, a majority that includes this member. A majority that has lost its disks
 *   looks the same, but the stores of its cluster keep calling. A new group that lacks a member therefore
 *   listens for stores first, and a store's call means that the group has started before.
 * - Once the group may have started without this member, either all other members, or a majority of them that
 *   already participate. At least one of those has seen the first directory for this id.
 *
 * Responses also list the first directories that the responder has seen. If one of them differs from this
 * member's record, the recorded directory may be a second one, so it neither counts nor is vouched for.
 *
 * Two cases are still taken for a first start: all disks were lost, or a majority was lost and neither an
 * intact member nor a store makes contact in time.
 *
 * A new member also waits if an id in its member list belongs to a member of a different group. Either their
 * member lists differ, or that group is already running and must be joined. Continuing could create two
 * groups.
 *
 * A directory that already participates also introduces itself at every start, but does not wait for a
 * majority. The responses say what the others remember of it, which exposes an old copy before it connects
 * to a member that knows less (src/model/ancestry.ts).
 */
export class MemberDirectories {
  /** True once a store that already belongs to a cluster has called this member. */
  storeHasCalled = false;
  #identity: MemberIdentity;
  readonly #save: (identity: MemberIdentity) => Promise<void>;
  #saved: Promise<void> = Promise.resolve();

  /** `save` must resolve only after the identity is durable. */
  constructor(identity: MemberIdentity, save: (identity: MemberIdentity) => Promise<void>) {
    this.#identity = identity;
    this.#save = save;
  }

  get directoryId(): string {
    return this.#identity.directoryId;
  }

  get takesPart(): boolean {
    return this.#identity.takesPart;
  }

  /** The cluster version that the directory was marked for, or 0. */
  get requiredVersion(): number {
    return this.#identity.requiredVersion ?? 0;
  }

  get firstDirectories(): readonly FirstDirectory[] {
    return this.#identity.firstDirectories;
  }

  /**
   * Marks the records that another member contradicts as late, and returns their member ids. Resolves after
   * that is durable.
   */
  async markDisputed(seenByOthers: readonly MemberDirectoryId[]): Promise<number[]> {
    const isDisputed = ({ memberId, directoryId }: FirstDirectory): boolean =>
      seenByOthers.some((seen) => seen.memberId === memberId && seen.directoryId !== directoryId);
    const records = this.firstDirectories;
    const disputed = records.filter(isDisputed);
    if (disputed.some(({ late }) => !late)) {
      this.#update({ firstDirectories: records.map((one) => (isDisputed(one) ? { ...one, late: true } : one)) });
    }
    await this.#saved;
    return disputed.map(({ memberId }) => memberId);
  }

  /**
   * Returns the first directory seen for a member id, and records `directoryId` if there is none yet.
   * Resolves after the record is durable.
   */
  async recordDirectory(memberId: number, directoryId: string): Promise<FirstDirectory> {
    const { firstDirectories, takesPart } = this.#identity;
    let first = firstDirectories.find((other) => other.memberId === memberId);
    if (first === undefined) {
      first = { memberId, directoryId, late: takesPart };
      this.#update({ firstDirectories: [...firstDirectories, first] });
    }
    await this.#saved;
    return first;
  }

  /**
   * Permanently binds this directory to the member, and resolves after that is durable. `hasStarted` means
   * that the group has already run without this member, possibly with directories that this member has not
   * seen.
   */
  async startParticipating(hasStarted: boolean): Promise<void> {
    const firstDirectories = this.#identity.firstDirectories.map((other) => ({
      ...other,
      late: other.late || hasStarted,
    }));
    this.#update({ takesPart: true, firstDirectories });
    await this.#saved;
  }

  /** Records that a recovery has replaced this member's group, and resolves after that is durable. */
  async markSuperseded(): Promise<void> {
    this.#update({ superseded: true });
    await this.#saved;
  }

  /** Makes the releases that lack a version refuse this directory, and resolves after that is durable. */
  async markRequired(requiredVersion: number): Promise<void> {
    this.#update({ format: 4, requiredVersion });
    await this.#saved;
  }

  #update(change: Partial<MemberIdentity>): void {
    const identity = { ...this.#identity, ...change };
    this.#identity = identity;
    this.#saved = this.#saved.then(() => this.#save(identity));
  }
}

/** A member and its data directory. */
export interface Introduced {
  readonly memberId: number;
  /** The cluster id that the members use among themselves. */
  readonly transportId: number;
  readonly directories: MemberDirectories;
  readonly ancestry: Pick<AncestryTracker, 'peers' | 'check' | 'throwIfRefused'>;
}

export interface Introduction extends Introduced {
  /** The ids of all other members. */
  readonly others: readonly number[];
  /** Sends the introduction to another member. Rejects with RpcError if it does not respond. */
  readonly sendIntroduction: (memberId: number, request: MembersMeetRequest) => Promise<MembersMeetResponse>;
  /** Called when a member turns out to belong to a different group. */
  readonly onUnknownMember: (memberId: number) => void;
  /** Whether this member has accepted calls for so long that a running store would have called. */
  readonly hasListenedForStores: () => boolean;
  /** Called when only the call of a store keeps this member from forming a new group. */
  readonly onExistingCluster: () => void;
}

/**
 * Introduces a data directory to all other members, without retrying. Returns true if the directory may now
 * participate.
 * @throws MemberDirectoryError if another member knows a different directory for this member's id, or knows
 * that this directory is a copy
 */
export async function introduce(introduction: Introduction): Promise<boolean> {
  const { others, directories } = introduction;
  const found = (await Promise.all(others.map((id) => introduceTo(introduction, id)))).filter((a) => a !== null);
  await introduction.ancestry.throwIfRefused();
  if (directories.takesPart) return true;
  const fromGroup = found.filter((response) => response !== 'unknownMember');
  if (fromGroup.length < found.length) return false;
  const disputed = await directories.markDisputed(fromGroup.flatMap(({ firstDirectories }) => firstDirectories));
  const responses = fromGroup.filter(({ memberId }) => !disputed.includes(memberId));
  const hasStarted = fromGroup.some(({ late }) => late);
  const isAccepted =
    fromGroup.length === others.length ||
    responses.filter(({ takesPart }) => takesPart).length > others.length / 2 ||
    (!hasStarted && mayFormGroup(introduction, responses));
  if (isAccepted) await directories.startParticipating(hasStarted);
  return isAccepted;
}

/** Whether this member and those that have responded may form a new group without the remaining members. */
function mayFormGroup(introduction: Introduction, responses: readonly MembersMeetResponse[]): boolean {
  const { others, directories } = introduction;
  if (responses.length + 1 <= (others.length + 1) / 2) return false;
  if (directories.storeHasCalled || responses.some(({ storeHasCalled }) => storeHasCalled === true)) {
    introduction.onExistingCluster();
    return false;
  }
  // A member that participates has already listened.
  return introduction.hasListenedForStores() || responses.some(({ takesPart }) => takesPart);
}

/** Returns null if the member does not respond, or has an unexpected id or directory. */
async function introduceTo(
  { memberId, transportId, directories, ancestry, sendIntroduction, onUnknownMember }: Introduction,
  otherId: number,
): Promise<MembersMeetResponse | 'unknownMember' | null> {
  // A member whose state is old must not turn this one away. The Raft handshake keeps their releases apart.
  const supportedVersions = readableVersions;
  const { directoryId } = directories;
  const request = MembersMeetRequest.create({ transportId, memberId, directoryId, supportedVersions });
  const response = await responseOrNull(sendIntroduction(otherId, request));
  if (response === null) return null;
  if (response.error?.detail?.$case === 'failedPrecondition') throw new MemberDirectoryError(response.error.message);
  if (response.error === undefined && response.memberId === 0) {
    onUnknownMember(otherId);
    return 'unknownMember';
  }
  if (response.error !== undefined || response.memberId === memberId) return null;
  // Another member may have taken over the address. Its record exposes a copy just as well.
  ancestry.check(response.witnessed, `placement member ${response.memberId}`, response.memberId);
  if (response.memberId !== otherId) return null;
  const first = await directories.recordDirectory(otherId, response.directoryId);
  return first.directoryId === response.directoryId ? response : null;
}

/** Handles an introduction. A response with `memberId` 0 means that this member is in another group. */
export async function handleIntroduction(
  { memberId, transportId, directories, ancestry }: Introduced,
  request: MembersMeetRequest,
): Promise<MembersMeetResponse> {
  const { directoryId, takesPart } = directories;
  const empty = MembersMeetResponse.create();
  if (request.transportId !== transportId) return empty;
  // This member has called itself, because it has taken over the address of another one.
  if (request.memberId === memberId && request.directoryId === directoryId) return { ...empty, memberId };
  const first = await directories.recordDirectory(request.memberId, request.directoryId);
  if (first.directoryId !== request.directoryId) return { ...empty, error: directoryMismatchError(request.memberId) };
  return {
    error: undefined,
    memberId,
    directoryId,
    takesPart,
    late: first.late,
    firstDirectories: [...directories.firstDirectories],
    // The stores that call a participating member are normally those of its own cluster.
    storeHasCalled: directories.storeHasCalled && !takesPart,
    witnessed: ancestry.peers.recall(request.memberId),
  };
}

function describeReplacement(memberId: number): string {
  const steps = 'then member add HOST:PORT, and start it with --join and an empty directory';
  return `replace the member: run skerry placement member remove ${memberId}, ${steps}`;
}

function directoryMismatchError(memberId: number): TypedError {
  return failedPrecondition(
    'DIRECTORY_MISMATCH',
    `placement member ${memberId} has already run with a different data directory; ` +
      `starting with this directory could lose acknowledged writes. Restore the latest directory, or ${describeReplacement(memberId)}`,
  );
}

export function describeContradiction(memberId: number, { message }: Error): string {
  return (
    `the log of placement member ${memberId} contradicts its group, which may run on old copies of its data ` +
    `directories (${message}). Keep this directory and see skerry recover placement, or give up its changes: run ` +
    `skerry placement member remove ${memberId}, then member add HOST:PORT, and start it with --join and an empty directory`
  );
}

export function copiedMemberError(memberId: number, evidence: string): MemberDirectoryError {
  return new MemberDirectoryError(
    `the data directory of placement member ${memberId} is an old copy or a clone: ${evidence}, so using it could ` +
      'lose acknowledged writes. Put the latest directory back if it exists. Otherwise run skerry recover placement ' +
      `or, if a majority of the members still runs, ${describeReplacement(memberId)}. If the stores were restored ` +
      'too, start them with --accept-restore NAME (docs/recovery.md)',
    { cause: new DirectoryFault('copied', evidence) },
  );
}
