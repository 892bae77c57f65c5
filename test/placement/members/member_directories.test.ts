import * as fc from 'fast-check';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { MembersMeetRequest, MembersMeetResponse } from '../../../src/gen/skerry/v1/members.js';
import { RpcError } from '../../../src/net/rpc/channel.js';
import type { Introduced } from '../../../placement/group/member_directories.js';
import { Witness } from '../../../src/consensus/log/ancestry/witness.js';
import { judgeAncestry } from '../../../src/model/ancestry.js';
import { ancestryOf } from '../../model/ancestries.js';
import { MemberDirectories, handleIntroduction, introduce } from '../../../placement/group/member_directories.js';
import type { MemberIdentity } from '../../../placement/group/member_directory.js';
import { MemberDirectoryError } from '../../../placement/group/member_directory.js';
import { firstSeed } from '../../support/seeds.js';

/** The members of a group and their disks. Only members that are up respond. */
class Group {
  readonly up = new Set<number>();
  readonly disks = new Map<number, MemberIdentity>();
  readonly #running = new Map<number, Introduced>();
  /** How far each member's log had come at its start, and what all others remember of it. */
  readonly startSequences = new Map<number, number>();
  readonly witness = new Witness({ nowMs: () => 0 }, {});
  /** The members that were reported as belonging to a different group. */
  readonly unknownMembers: number[] = [];
  /** The members that still listen for stores, and those that have reported an existing cluster. */
  readonly listening = new Set<number>();
  readonly sawCluster = new Set<number>();
  readonly #size: number;
  #directories = 0;

  constructor(size: number) {
    this.#size = size;
  }

  /** `transportId` stands for the member list with which the member is started. */
  start(memberId: number, transportId = 7): void {
    const directoryId = `d${++this.#directories}`;
    const empty = {
      kind: 'placement',
      format: 1,
      memberId,
      directoryId,
      takesPart: false,
      firstDirectories: [],
    } as const;
    const directories = new MemberDirectories(
      this.disks.get(memberId) ?? { ...empty, firstDirectories: [] },
      (identity) => {
        this.disks.set(memberId, identity);
        return Promise.resolve();
      },
    );
    let isRefused = false;
    const ancestry: Introduced['ancestry'] = {
      peers: this.witness,
      check: (witnessed) => {
        const presented = ancestryOf([1, 0], [2, this.startSequences.get(memberId) ?? 0]);
        isRefused ||= judgeAncestry(presented, witnessed) === 'copy';
        return !isRefused;
      },
      throwIfRefused: () => (isRefused ? Promise.reject(new MemberDirectoryError('a copy')) : Promise.resolve()),
    };
    this.#running.set(memberId, { memberId, transportId, directories, ancestry });
    this.up.add(memberId);
  }

  stop(memberId: number): void {
    this.up.delete(memberId);
  }

  wipe(memberId: number): void {
    this.stop(memberId);
    this.disks.delete(memberId);
  }

  storeCalls(memberId: number): void {
    must(this.#running.get(memberId), 'the member').directories.storeHasCalled = true;
  }

  takesPart(memberId: number): boolean {
    return this.disks.get(memberId)?.takesPart ?? false;
  }

  /** Introduces the member, and returns the outcome. */
  async introduce(memberId: number): Promise<'takes part' | 'waits' | 'refused'> {
    const self = this.#running.get(memberId);
    if (self === undefined || !this.up.has(memberId)) throw new Error('it does not run');
    const others = Array.from({ length: this.#size }, (_, at) => at + 1).filter((id) => id !== memberId);
    try {
      const sendIntroduction = (id: number, request: MembersMeetRequest): Promise<MembersMeetResponse> =>
        this.#ask(id, request);
      const onUnknownMember = (id: number): void => void this.unknownMembers.push(id);
      const takesPart = await introduce({
        ...self,
        others,
        sendIntroduction,
        onUnknownMember,
        hasListenedForStores: () => !this.listening.has(memberId),
        onExistingCluster: () => void this.sawCluster.add(memberId),
      });
      return takesPart ? 'takes part' : 'waits';
    } catch (error) {
      if (!(error instanceof MemberDirectoryError)) throw error;
      this.stop(memberId);
      return 'refused';
    }
  }

  #ask(memberId: number, request: MembersMeetRequest): Promise<MembersMeetResponse> {
    const other = this.#running.get(memberId);
    if (other === undefined || !this.up.has(memberId)) return Promise.reject(new RpcError('failed', 'nobody listens'));
    return handleIntroduction(other, request);
  }
}

t.test('initial members that start one by one: a majority forms the group, and the last one joins later', async (t) => {
  const group = new Group(3);
  group.start(1);
  t.equal(await group.introduce(1), 'waits');
  group.start(2);
  t.equal(await group.introduce(2), 'takes part');
  t.equal(await group.introduce(1), 'takes part');
  group.start(3);
  group.stop(1);
  t.equal(await group.introduce(3), 'waits', 'the one that is silent may know of another directory');
  group.start(1);
  t.equal(await group.introduce(3), 'takes part');
});

t.test('a member that lost its disk is rejected by any other member, and waits while none responds', async (t) => {
  for (const witness of [1, 2]) {
    const group = new Group(3);
    for (const id of [1, 2, 3]) group.start(id);
    for (const id of [1, 2, 3]) t.equal(await group.introduce(id), 'takes part');
    group.stop(1);
    group.stop(2);
    group.wipe(3);
    group.start(3);
    t.equal(await group.introduce(3), 'waits');
    group.start(witness);
    t.equal(await group.introduce(3), 'refused');
  }
});

t.test('rejects a directory that lacks acknowledged entries; a participating directory does not wait', async (t) => {
  const group = new Group(3);
  for (const id of [1, 2, 3]) group.start(id);
  for (const id of [1, 2, 3]) t.equal(await group.introduce(id), 'takes part');
  group.witness.admit(3, { ...ancestryOf([1, 0]), sequence: 20 }, false);
  group.startSequences.set(3, 20);
  t.equal(await group.introduce(3), 'takes part');
  group.startSequences.set(3, 19);
  t.equal(await group.introduce(3), 'refused');
  group.start(3);
  group.stop(1);
  group.stop(2);
  t.equal(await group.introduce(3), 'takes part', 'no member is running to detect it');
});

t.test('new members do not form a group while a member in their list belongs to a different group', async (t) => {
  const group = new Group(3);
  group.start(1, 8);
  for (const id of [2, 3]) group.start(id);
  for (const id of [2, 3]) t.equal(await group.introduce(id), 'waits');
  t.strictSame(group.unknownMembers, [1, 1]);
  // Restart member 1 with the corrected member list.
  group.start(1);
  for (const id of [1, 2, 3]) t.equal(await group.introduce(id), 'takes part');
});

t.test('a new group listens for stores only while it lacks a member', async (t) => {
  for (const isComplete of [false, true]) {
    const group = new Group(3);
    for (const id of [1, 2, 3]) group.listening.add(id);
    for (const id of [1, 2]) group.start(id);
    for (const id of [1, 2]) t.equal(await group.introduce(id), 'waits');
    if (isComplete) group.start(3);
    else group.listening.delete(1);
    for (const id of [1, 2]) t.equal(await group.introduce(id), 'takes part');
  }
});

t.test('a majority with new disks forms no group once a store has called one of them', async (t) => {
  const group = new Group(3);
  for (const id of [1, 2, 3]) group.start(id);
  for (const id of [1, 2, 3]) await group.introduce(id);
  group.stop(1);
  for (const id of [2, 3]) group.wipe(id);
  for (const id of [2, 3]) group.start(id);
  group.storeCalls(3);
  for (const id of [2, 3]) t.equal(await group.introduce(id), 'waits');
  t.strictSame([...group.sawCluster], [2, 3]);
  group.start(1);
  t.equal(await group.introduce(1), 'takes part');
  for (const id of [2, 3]) t.equal(await group.introduce(id), 'refused');
});

t.test('a store of another cluster does not keep a complete group from forming', async (t) => {
  const group = new Group(3);
  for (const id of [1, 2, 3]) group.start(id);
  group.storeCalls(1);
  for (const id of [1, 2, 3]) t.equal(await group.introduce(id), 'takes part');
});

t.test('a single member needs no introduction', async (t) => {
  const group = new Group(1);
  group.start(1);
  t.equal(await group.introduce(1), 'takes part');
});

/** A sequence of phases: a bit mask of the running members, and the member that then loses its disk. */
const periods = fc.array(fc.record({ up: fc.nat(31), loses: fc.nat(5) }), { maxLength: 10 });
const sizes = fc.constantFrom(3, 5);

/** Runs exactly the members in the mask `up`, and introduces each once. Returns the outcomes by id. */
async function run(group: Group, ids: readonly number[], up: number): Promise<Map<number, string>> {
  const runs = (id: number): boolean => ((up >> (id - 1)) & 1) === 1;
  for (const id of ids) {
    if (!runs(id)) group.stop(id);
    else if (!group.up.has(id)) group.start(id);
  }
  const outcomes = new Map<number, string>();
  for (const id of ids) if (group.up.has(id)) outcomes.set(id, await group.introduce(id));
  return outcomes;
}

/** Member 2 first meets the second directory of member 4, and later only second directories are running. */
const secondDirectories = [
  { up: 0b10010, loses: 0 },
  { up: 0b11101, loses: 4 },
  { up: 0b11010, loses: 5 },
  { up: 0b11010, loses: 0 },
];

const idsOf = (size: number): number[] => Array.from({ length: size }, (_, at) => at + 1);

t.test('a second directory never participates under an id while a majority of the disks is intact', async (t) => {
  let wiped = 0;
  let refused = 0;
  await fc.assert(
    fc.property(sizes, periods, async (size, given) => {
      const group = new Group(size);
      const lost = new Set<number>();
      for (const { up, loses } of given) {
        for (const [id, outcome] of await run(group, idsOf(size), up)) {
          if (outcome === 'refused') refused++;
          if (outcome === 'takes part' && lost.has(id)) throw new Error(`a second directory of member ${id}`);
        }
        const left = idsOf(size).filter((id) => id !== loses && group.takesPart(id));
        if (!group.takesPart(loses) || left.length <= size / 2) continue;
        group.wipe(loses);
        lost.add(loses);
        wiped++;
      }
    }),
    {
      numRuns: Number(process.env['RUNS'] ?? 1_000),
      seed: firstSeed,
      examples: [[5, secondDirectories]],
    },
  );
  t.ok(wiped > 0 && refused > 0, `${wiped} disks were lost, ${refused} starts refused`);
});

t.test('all members participate once all are running, regardless of the order of their first starts', async (t) => {
  await fc.assert(
    fc.property(sizes, periods, async (size, given) => {
      const group = new Group(size);
      for (const { up } of given) await run(group, idsOf(size), up);
      for (let round = 0; round < size; round++) await run(group, idsOf(size), 31);
      t.ok(idsOf(size).every((id) => group.takesPart(id)));
    }),
    { numRuns: 100 },
  );
});
