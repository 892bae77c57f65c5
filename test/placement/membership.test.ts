import t from 'tap';
import { must } from '../../src/base/assert.js';
import { Prng } from '../../src/base/prng.js';
import { AdminClient, MetaClient, SkerryError } from '../../src/client/index.js';
import type { PlacementMachine } from '../../src/testing/machines/placement_machine.js';
import {
  formerMemberRetentionMs,
  formerMemberNoticeMs,
  joinAttemptsMax,
  joinPauseMs,
  memberCallTimeoutMs,
} from '../../placement/limits.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { PlacementGroup } from './support/placement_group.js';
import { rounds } from '../support/rounds.js';

/** Adds a member, starts its machine, and waits until all members see it as a voter. */
async function grow(group: PlacementGroup): Promise<PlacementMachine> {
  const machine = await growByOne(group);
  await group.untilVoters(group.running);
  return machine;
}

/** Like grow(), but works while other members are down. */
async function growByOne(group: PlacementGroup): Promise<PlacementMachine> {
  const machine = group.newMachine();
  const admin = await group.admin(group.leader);
  await group.clock.resolve(admin.addMember(machine.name));
  machine.boot();
  await group.clock.until(() => machine.state === 'running', 'it joins');
  const votes = (): boolean => group.memberOf(machine).groupStatus().confState.voters.includes(machine.memberId);
  await group.clock.until(votes, 'it votes');
  admin.close();
  return machine;
}

t.test('a group of one grows to three, and then survives the loss of its first member', async (t) => {
  const group = await PlacementGroup.start(1);
  const { clock } = group;
  const meta = await group.meta();
  await clock.resolve(meta.set('before', '1'));
  const first = group.leader;
  const second = await grow(group);
  const third = await grow(group);
  t.strictSame([second.memberId, third.memberId], [2, 3]);
  for (const machine of [second, third]) {
    t.equal(group.memberOf(machine).state.metadata.get('before')?.value.toString(), '1', 'by a snapshot');
  }
  const late = await group.meta();
  first.powerCut();
  await group.untilLed();
  await clock.resolve(late.set('after', '2'));
  t.equal(
    (await clock.resolve(late.get('before')))?.value.toString(),
    '1',
    'a client that contacted the group knows the other members',
  );
});

t.test('a removed leader transfers leadership first, its process exits, and its id is never reused', async (t) => {
  const group = await PlacementGroup.start(3);
  const { clock } = group;
  const old = group.leader;
  const others = group.others;
  const admin = await group.admin(must(others[0], 'another member'));
  await clock.resolve(admin.removeMember(old.memberId, { wait: true }));
  await clock.until(() => old.wasRemoved, 'it learns that it was removed');
  await group.untilLed();
  await group.untilVoters(others);
  await clock.resolve(admin.removeMember(old.memberId, { wait: true }), 1_000);
  old.wasRemoved = false;
  old.boot();
  await clock.until(() => old.wasRemoved, 'the directory of a removed member is rejected');
  const joined = await grow(group);
  t.equal(joined.memberId, 4);
  const list = await clock.resolve(admin.listMembers());
  t.strictSame(
    list.map((m) => [m.memberId, m.role, m.reachable]),
    [...others.map((m) => m.memberId), 4].sort((a, b) => a - b).map((id) => [id, 'voter', true]),
  );
});

t.test('a client that removes the only member that it knew continues with the new one', async (t) => {
  const group = await PlacementGroup.start(1);
  const { clock, leader: first } = group;
  const admin = await group.admin(first);
  const second = await grow(group);
  await clock.resolve(admin.removeMember(first.memberId, { wait: true }));
  await clock.until(() => first.wasRemoved, 'the first member has ended');
  t.strictSame(
    (await clock.resolve(admin.listMembers())).map((member) => member.memberId),
    [second.memberId],
  );
});

/** Cuts the power of a founding member, either before or after the cluster id has reached its disk. */
async function cutPower(group: PlacementGroup, machine: PlacementMachine, knowsClusterId: boolean): Promise<void> {
  if (knowsClusterId) await group.clock.advance(30_000);
  machine.powerCut();
}

/** Removes a member while it is down, then all members that it knew. Only a newer member remains. */
async function missRemoval(knowsClusterId = true): Promise<{
  group: PlacementGroup;
  disconnected: PlacementMachine;
  left: PlacementMachine;
}> {
  const group = await PlacementGroup.start(3);
  const { clock } = group;
  const [disconnected, ...known] = [...group.others, group.leader];
  await cutPower(group, disconnected, knowsClusterId);
  const admin = await group.admin(group.leader);
  await clock.resolve(admin.removeMember(disconnected.memberId, { wait: true }));
  const left = await growByOne(group);
  for (const machine of known) await clock.resolve(admin.removeMember(machine.memberId, { wait: true }));
  await clock.until(() => known.every((machine) => machine.wasRemoved), 'those that it knew have ended');
  return { group, disconnected, left };
}

t.test('a member that missed its removal is notified, although all members that it knew were replaced', async (t) => {
  const { group, disconnected, left } = await missRemoval();
  left.powerCut();
  left.boot();
  disconnected.boot();
  await group.clock.advance(2 * formerMemberNoticeMs);
  t.ok(disconnected.wasRemoved, 'also from a leader that was started again');
});

t.test('a member that missed its removal is notified, although it never learned the cluster id', async (t) => {
  const { group, disconnected } = await missRemoval(false);
  disconnected.boot();
  await group.clock.advance(2 * formerMemberNoticeMs);
  t.ok(disconnected.wasRemoved);
});

t.test('no notices are sent to the address of a member that was removed long ago', async (t) => {
  const { group, disconnected, left } = await missRemoval();
  must(left.runtime, 'its process').stepWall(formerMemberRetentionMs);
  disconnected.boot();
  await group.clock.advance(2 * formerMemberNoticeMs);
  t.equal(disconnected.state, 'running');
});

for (const outcome of ['votes', 'is removed'] as const) {
  t.test(`a joining member that restarts without a state and reaches no member ${outcome} later`, async (t) => {
    const group = await PlacementGroup.start(1);
    const { clock } = group;
    const admin = await group.admin();
    const machine = group.newMachine();
    const memberId = await clock.resolve(admin.addMember(machine.name));
    machine.boot();
    while (machine.memberId === 0) await clock.advance(0.1);
    machine.powerCut();
    if (outcome === 'is removed') await clock.resolve(admin.removeMember(memberId, { wait: true }));
    machine.joinAddresses = () => ['nobody:1'];
    machine.boot();
    await clock.advance(joinAttemptsMax * (memberCallTimeoutMs + joinPauseMs) + 2 * formerMemberNoticeMs);
    t.equal(machine.wasRemoved, outcome === 'is removed');
    t.equal(group.memberOf(group.leader).groupStatus().confState.voters.includes(memberId), outcome === 'votes');
  });
}

t.test('a process that has not been added cannot join', async (t) => {
  const group = await PlacementGroup.start(1);
  const nonMember = group.newMachine();
  let rejection = '';
  group.onUnexpected = (error) => (rejection = error.message);
  nonMember.boot();
  await group.clock.until(() => rejection !== '', 'it is rejected');
  t.match(rejection, /has not been added/);
  const admin = await group.admin();
  t.equal(await group.clock.resolve(admin.addMember(nonMember.name)), 2);
  t.equal(await group.clock.resolve(admin.addMember(nonMember.name)), 2, 'twice is once');
  await group.clock.until(() => nonMember.state === 'running', 'its supervisor starts it again');
  await group.untilVoters(group.running);
});

t.test('the address of a lost member can be added only after that member is removed', async (t) => {
  const group = await PlacementGroup.start(3);
  const { clock } = group;
  const admin = await group.admin(group.leader);
  const lost = must(group.others[0], 'a follower');
  t.equal(await clock.resolve(admin.addMember(lost.name)), lost.memberId, 'a retry finds the running member');
  lost.powerCut();
  await clock.advance(10_000);
  await assertRejects(t, clock.resolve(admin.addMember(lost.name)), {
    code: 'FAILED_PRECONDITION',
    message: new RegExp(`member remove ${lost.memberId} --wait`),
  });
  await clock.resolve(admin.removeMember(lost.memberId, { wait: true }));
  t.equal(await clock.resolve(admin.addMember(lost.name)), 4);
});

t.test('crashes of the leader and of the new member only delay a change', async (t) => {
  const group = await PlacementGroup.start(3);
  const { clock } = group;
  const admin = await group.admin();
  const machine = group.newMachine();
  await clock.resolve(admin.addMember(machine.name));
  group.leader.powerCut();
  machine.boot();
  for (let round = 0; round < 8; round++) {
    await clock.advance(37 * (round + 1));
    const victim = round % 2 === 0 ? machine : must(group.machines[round % 3], 'a machine');
    if (victim.state !== 'down') victim.powerCut();
    await clock.advance(50);
    for (const down of group.machines) if (down.state === 'down') down.boot();
  }
  await clock.until(() => group.running.length === 4, 'all run');
  await group.untilVoters(group.running);
  t.equal(machine.memberId, 4);
});

t.test('a removal that would lose the quorum waits, and reports why', async (t) => {
  const group = await PlacementGroup.start(3);
  const { clock } = group;
  const [one, two] = group.others;
  if (one === undefined || two === undefined) throw new Error('three members');
  const admin = await group.admin(group.leader);
  one.powerCut();
  await clock.resolve(admin.removeMember(two.memberId));
  await clock.advance(5_000);
  const waits = (await clock.resolve(admin.listMembers())).find((m) => m.memberId === two.memberId);
  assertMatch(t, waits, { role: 'voter', leaving: true, waitsFor: /only 1 of the 2 remaining voters/ });
  one.boot();
  await clock.until(() => two.wasRemoved, 'it leaves once the other is back');
  await group.untilVoters([group.leader, one]);
});

for (const knowsClusterId of [true, false])
  t.test(
    `a member ${knowsClusterId ? 'with' : 'without'} the cluster id rejoins after all members it knew were replaced`,
    async (t) => {
      const group = await PlacementGroup.start(3);
      const { clock } = group;
      const disconnected = must(group.others[0], 'a follower');
      const replaced = group.running.filter((machine) => machine !== disconnected);
      await cutPower(group, disconnected, knowsClusterId);
      const joined = [await growByOne(group), await growByOne(group)];
      for (const machine of replaced) {
        const admin = await group.admin(must(joined[0], 'a new member'));
        await clock.resolve(admin.removeMember(machine.memberId, { wait: true }));
        await clock.until(() => machine.wasRemoved, 'it leaves');
        admin.close();
        await group.untilLed();
      }
      const meta = await group.meta(group.others[0]);
      await clock.resolve(meta.set('before', '1'));
      group.leader.powerCut();
      disconnected.boot();
      const leader = await group.untilLed();
      await clock.until(() => group.memberOf(disconnected).leaderId() === leader.memberId, 'it follows the new leader');
      await clock.resolve(meta.set('after', '2'));
      await clock.until(
        () => group.memberOf(disconnected).state.metadata.get('after') !== undefined,
        'it has the later writes',
      );
      t.equal(group.memberOf(disconnected).state.metadata.get('before')?.value.toString(), '1');
    },
  );

t.test('all members are replaced one after the other while a client writes, and nothing is lost', async (t) => {
  const group = await PlacementGroup.start(3);
  const { clock } = group;
  const first = [...group.machines];
  const written: string[] = [];
  let writer = await group.meta();
  const write = async (key: string): Promise<void> => {
    for (;;) {
      try {
        await clock.resolve(writer.set(key, key));
        written.push(key);
        return;
      } catch (error) {
        if (!(error instanceof SkerryError) || error.code !== 'UNDETERMINED') throw error;
      }
    }
  };
  for (const leaving of first) {
    await write(`before ${leaving.name}`);
    await grow(group);
    await write(`grown ${leaving.name}`);
    const admin = await group.admin(group.leader);
    await clock.resolve(admin.removeMember(leaving.memberId));
    await write(`leaving ${leaving.name}`);
    await clock.until(() => leaving.wasRemoved, 'it leaves');
    await group.untilLed();
    // This client has no route stream that reports membership changes. It learns the members when it
    // connects.
    writer.close();
    writer = await group.meta(group.leader);
  }
  await group.untilVoters(group.running);
  t.equal(group.running.length, 3);
  for (const key of written) t.ok(await clock.resolve(writer.exists(key)), key);
});

/** Adds and removes members at random during power cuts and packet loss, while a client keeps writing. */
class RandomChanges {
  readonly #group: PlacementGroup;
  readonly #prng: Prng;
  readonly #acked: string[] = [];
  /** The machines whose addition is not known to have succeeded. */
  #pending: PlacementMachine[] = [];

  constructor(group: PlacementGroup, prng: Prng) {
    this.#group = group;
    this.#prng = prng;
    group.onUnexpected = (error) => {
      if (!error.message.includes('nobody has added')) throw error;
    };
  }

  async step(name: string): Promise<void> {
    const group = this.#group;
    const prng = this.#prng;
    const { clock } = group;
    const running = Promise.all([this.#write(name), this.#change(prng.int(0, 9))]);
    await clock.advance(prng.int(50, 1_500));
    this.#bootAll();
    await clock.resolve(running);
  }

  /** Stops injecting faults, and waits until the group matches its records. */
  async converge(): Promise<void> {
    const group = this.#group;
    group.net.resetConditions();
    this.#bootAll();
    for (let round = 0; this.#pending.length > 0; round++) {
      if (round > 20) throw new Error('additions do not get through');
      const again = this.#pending.splice(0);
      for (const machine of again) await group.clock.resolve(this.#add(machine));
    }
    try {
      await group.clock.until(() => this.#isInOrder(), 'the configuration matches the records', 120_000);
    } catch (error) {
      throw new Error(this.#describe(), { cause: error });
    }
  }

  /** Keys that a member lacks although their writes were acknowledged. */
  lost(): string[] {
    return this.#group.running.flatMap((machine) => {
      const { metadata } = this.#group.memberOf(machine).state;
      return this.#acked.filter((key) => metadata.get(key) === undefined);
    });
  }

  get ackedCount(): number {
    return this.#acked.length;
  }

  #stays(): PlacementMachine[] {
    return this.#group.machines.filter((m) => !m.wasRemoved && !this.#pending.includes(m));
  }

  #bootAll(): void {
    for (const machine of this.#stays()) if (machine.state === 'down') machine.boot();
  }

  async #change(draw: number): Promise<void> {
    const group = this.#group;
    const prng = this.#prng;
    const stays = this.#stays();
    const victim = must(stays[prng.int(0, stays.length - 1)], 'a machine');
    if (draw <= 1 && group.machines.length < 9) await this.#add(group.newMachine());
    else if (draw <= 3 && victim.memberId !== 0) await this.#remove(victim);
    else if (draw <= 6 && victim.state !== 'down') victim.powerCut();
  }

  async #add(machine: PlacementMachine): Promise<void> {
    this.#pending.push(machine);
    const added = await this.#attempt((admin) => admin.addMember(machine.name));
    if (!added) return;
    this.#pending = this.#pending.filter((m) => m !== machine);
    machine.boot();
  }

  async #remove(machine: PlacementMachine): Promise<void> {
    await this.#attempt((admin) => admin.removeMember(machine.memberId));
  }

  async #attempt(act: (admin: AdminClient) => Promise<unknown>): Promise<boolean> {
    try {
      const admin = await AdminClient.connect(this.#options());
      await act(admin).finally(() => admin.close());
      return true;
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
      return false;
    }
  }

  async #write(key: string): Promise<void> {
    try {
      const meta = await MetaClient.connect(this.#options());
      await meta.set(key, key).finally(() => meta.close());
      this.#acked.push(key);
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
    }
  }

  /** Lists all machines, because the initial members may all have been removed. */
  #options() {
    return { ...this.#group.clientOptions(), placement: this.#group.machines.map((m) => m.name), timeoutMs: 2_000 };
  }

  #describe(): string {
    const lines = this.#group.machines.map(({ name, memberId, state, wasRemoved, member }) => {
      const head = `${name} ${memberId} ${state}${wasRemoved ? ' removed' : ''}`;
      if (member === null) return head;
      const { role, term, leaderId, confState, applied, commit } = member.groupStatus();
      const { membersVersion } = member.state.metaRecord;
      const records = member.state.members.all().map((m) => `${m.memberId}${m.leaving ? '-' : ''}`);
      const change = JSON.stringify(member.memberChange);
      const group = `[${confState.voters.join(' ')}] learners [${confState.learners.join(' ')}]`;
      return `${head} ${role} ${term} of ${leaderId} at ${applied}/${commit} ${group} v${membersVersion} ${records.join(' ')} ${change}`;
    });
    return `the group is not as its records say:\n${lines.join('\n')}`;
  }

  #isInOrder(): boolean {
    const group = this.#group;
    const running = group.running;
    const ids = running.map((m) => m.memberId).sort((a, b) => a - b);
    const lastIndex = Math.max(...running.map((m) => group.memberOf(m).groupStatus().lastIndex));
    return running.every((machine) => {
      const { state } = group.memberOf(machine);
      const { confState, applied } = group.memberOf(machine).groupStatus();
      const { voters, learners } = confState;
      if (applied < lastIndex) return false;
      const recorded = state.members.all().map((m) => m.memberId);
      const sorted = [...voters].sort((a, b) => a - b);
      return learners.length === 0 && recorded.join() === ids.join() && sorted.join() === ids.join();
    });
  }
}

for (let seed = 1; seed <= rounds(12); seed++) {
  t.test(`seed ${seed}: members are added and removed under faults, and no acknowledged write is lost`, async (t) => {
    const prng = new Prng(seed);
    const group = await PlacementGroup.start(prng.int(0, 1) === 0 ? 1 : 3);
    group.net.setConditions(5, 0.02);
    const randomChanges = new RandomChanges(group, prng);
    for (let step = 0; step < 30; step++) await randomChanges.step(`step ${step}`);
    await randomChanges.converge();
    t.ok(randomChanges.ackedCount > 5, `${randomChanges.ackedCount} acknowledged`);
    t.strictSame(randomChanges.lost(), []);
  });
}
