import { supportedVersions } from '../../src/base/cluster_version.js';
import { failedPrecondition, type TypedError } from '../../src/base/wire_errors.js';
import type { MembersMeetRequest, MembersMeetResponse } from '../../src/gen/skerry/v1/members.js';
import { answerTo } from '../members/member_connections.js';
import { type FirstDirectory, MemberDirectoryError, type MemberIdentity } from './member_directory.js';

/**
 * Which data directory belongs to which placement member. A member's votes and acknowledgements rest on its
 * disk. If a member came back under its id with an empty directory, it could vote twice in a term, and
 * acknowledged entries could be lost. So a new directory introduces itself before it takes part. Every member
 * keeps, on its own disk, the first directory that came under each id.
 *
 *      new directory ─▶ introduces itself ─┬─▶ enough others know it ─▶ takes part, for good
 *                           ▲     │        └─▶ one knows another directory under this id ─▶ refused
 *                           └─────┘ too few answer
 *
 * How many are enough:
 *
 * - At the beginning: a majority, this member included. Without one there is no group anyway.
 * - Once the group may have begun without this member: a majority of the others that all take part, or all
 *   others. One of those knew the first directory under this id.
 *
 * One case cannot be told from a first start: so many disks were lost that the remaining members are no
 * majority, and the members that still have theirs are silent.
 *
 * A new member that meets one of another group under an id of its own list waits, too. Either their lists
 * differ, or that one runs already and has to be joined. Otherwise two groups could come of it.
 *
 * A directory that already takes part introduces itself at each start, too, but waits for nobody. The leader
 * refuses it if it lacks an entry that it had acknowledged: then it is an old copy. Only that leader knows
 * this.
 */
export class MemberDirectories {
  private identity: MemberIdentity;
  private readonly save: (identity: MemberIdentity) => Promise<void>;
  private saved: Promise<void> = Promise.resolve();

  /** save: resolves when the identity is on disk. */
  constructor(identity: MemberIdentity, save: (identity: MemberIdentity) => Promise<void>) {
    this.identity = identity;
    this.save = save;
  }

  get directoryId(): string {
    return this.identity.directoryId;
  }

  get takesPart(): boolean {
    return this.identity.takesPart;
  }

  /** The first directory that came under a member's id, this one if there was none. Resolves once on disk. */
  async meet(memberId: number, directoryId: string): Promise<FirstDirectory> {
    const { firstDirectories, takesPart } = this.identity;
    let first = firstDirectories.find((other) => other.memberId === memberId);
    if (first === undefined) {
      first = { memberId, directoryId, late: takesPart };
      this.update({ firstDirectories: [...firstDirectories, first] });
    }
    await this.saved;
    return first;
  }

  /**
   * Makes this directory the member's, for good. Resolves when that is on disk. hasBegun: the group has
   * worked without this member, perhaps with directories that this one does not know.
   */
  async takePart(hasBegun: boolean): Promise<void> {
    const firstDirectories = this.identity.firstDirectories.map((other) => ({
      ...other,
      late: other.late || hasBegun,
    }));
    this.update({ takesPart: true, firstDirectories });
    await this.saved;
  }

  private update(change: Partial<MemberIdentity>): void {
    const identity = { ...this.identity, ...change };
    this.identity = identity;
    this.saved = this.saved.then(() => this.save(identity));
  }
}

/** A member and its data directory. */
export interface Introduced {
  readonly memberId: number;
  /** The cluster id that the members use among themselves. */
  readonly transportId: number;
  readonly directories: MemberDirectories;
}

export interface Introduction extends Introduced {
  /** Index of the last entry in its log. */
  readonly lastIndex: number;
  /** Ids of all members but this one. */
  readonly others: readonly number[];
  /** Asks one other member. Rejects with RpcError when it does not answer. */
  readonly ask: (memberId: number, request: MembersMeetRequest) => Promise<MembersMeetResponse>;
  /** Another member belongs to another group. */
  readonly stranger: (memberId: number) => void;
}

/**
 * Introduces a data directory to all other members, once. True: it takes part now.
 * @throws MemberDirectoryError when another member knows another directory under this member's id, or knows
 * that this one has lost entries
 */
export async function introduce(introduction: Introduction): Promise<boolean> {
  const { others, directories } = introduction;
  const found = (await Promise.all(others.map((id) => introduceTo(introduction, id)))).filter((a) => a !== null);
  if (directories.takesPart) return true;
  const answers = found.filter((answer) => answer !== 'stranger');
  if (answers.length < found.length) return false;
  const hasBegun = answers.some(({ late }) => late);
  const isMajority = hasBegun
    ? answers.filter(({ takesPart }) => takesPart).length > others.length / 2
    : answers.length + 1 > (others.length + 1) / 2;
  if (!isMajority && answers.length < others.length) return false;
  await directories.takePart(hasBegun);
  return true;
}

/** null: the member does not answer, or has another id or directory than it should. */
async function introduceTo(
  { memberId, transportId, directories, lastIndex, ask, stranger }: Introduction,
  otherId: number,
): Promise<MembersMeetResponse | 'stranger' | null> {
  const request = { transportId, memberId, directoryId: directories.directoryId, lastIndex, supportedVersions };
  const answer = await answerTo(ask(otherId, request));
  if (answer === null) return null;
  if (answer.error?.detail?.$case === 'failedPrecondition') throw new MemberDirectoryError(answer.error.message);
  if (answer.error === undefined && answer.memberId === 0) {
    stranger(otherId);
    return 'stranger';
  }
  if (answer.error !== undefined || answer.memberId !== otherId) return null;
  const first = await directories.meet(otherId, answer.directoryId);
  return first.directoryId === answer.directoryId ? answer : null;
}

/**
 * Answers an introduction. acknowledged: the last committed entry that the asking member has acknowledged, as
 * far as this one knows. memberId 0 in the answer: this member belongs to another group.
 */
export async function answerIntroduction(
  { memberId, transportId, directories }: Introduced,
  request: MembersMeetRequest,
  acknowledged: number,
): Promise<MembersMeetResponse> {
  const { directoryId, takesPart } = directories;
  const stranger = { error: undefined, memberId: 0, directoryId: '', takesPart: false, late: false };
  if (request.transportId !== transportId) return stranger;
  const first = await directories.meet(request.memberId, request.directoryId);
  const isOther = first.directoryId !== request.directoryId;
  if (isOther || acknowledged > request.lastIndex) return { ...stranger, error: refusalOf(request.memberId, isOther) };
  return { error: undefined, memberId, directoryId, takesPart, late: first.late };
}

function refusalOf(memberId: number, isOther: boolean): TypedError {
  const what = isOther
    ? `placement member ${memberId} has already run with a different data directory`
    : `the data directory of placement member ${memberId} is an old copy`;
  const cure = `run skerry placement member remove ${memberId}, then member add HOST:PORT, and start it with --join and an empty directory`;
  return failedPrecondition(
    isOther ? 'DIRECTORY_MISMATCH' : 'DIRECTORY_RESTORED',
    `${what}; starting with this directory could lose acknowledged writes. Restore the latest directory, or replace the member: ${cure}`,
  );
}
