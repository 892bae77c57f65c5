import t from 'tap';
import { assert } from '../../../src/base/assert.js';
import { StoreReport } from '../../../src/gen/skerry/v1/placement.js';
import { ClusterView } from '../../../placement/view/cluster_view.js';
import { LeaderTable } from '../../../placement/view/leader_table.js';
import { storesNamedMax } from '../../../placement/limits.js';
import { MemberRemovals, uninformedStores } from '../../../placement/members/member_removals.js';
import { ClusterState } from '../../../placement/state/cluster_state.js';
import type { PlacementCommand } from '../../../placement/state/commands.js';
import { TypedFailure } from '../../../placement/typed_failure.js';

const times = { storeDisconnectMs: 1_000, storeDownMs: 10_000 };

/** Placement members 1, 2, ... and stores 1, 2, ... at time 0, before any store has reported. */
class World {
  readonly state = new ClusterState();
  readonly view: ClusterView;
  /** The proposals that have not been applied yet. */
  readonly #log: { command: PlacementCommand; settle: (applied: boolean) => void }[] = [];
  readonly removals: MemberRemovals;

  constructor(members: number, stores: number) {
    for (let i = 1; i <= members; i++) this.state.apply({ kind: 'putMember', memberId: i, address: `m${i}:1` });
    for (let i = 1; i <= stores; i++) {
      const store = { address: `s${i}:1`, labels: [], version: '', engine: '', directoryId: `s${i}` };
      this.state.apply({ kind: 'registerStore', storeId: 0, ...store });
    }
    this.view = new ClusterView({ state: () => this.state, leaders: new LeaderTable(), times, sinceMs: 0 });
    this.removals = new MemberRemovals(this.view, (command) => this.#propose(command));
  }

  get listVersion(): number {
    return this.state.metaRecord.membersVersion;
  }

  heartbeat(storeId: number, membersVersion: number): void {
    this.view.storeHeartbeat(storeId, StoreReport.create({ membersVersion }));
  }

  uninformed(...memberIds: number[]): number[] {
    return uninformedStores(
      this.view,
      this.state.members.all().filter(({ memberId }) => memberIds.includes(memberId)),
    );
  }

  /** Returns 'begun', or the reason why the removal was rejected. */
  async remove(memberId: number, { voters = [1, 2, 3], force = false } = {}): Promise<string> {
    try {
      await this.removals.remove(memberId, { voters, force });
      return 'begun';
    } catch (error) {
      if (!(error instanceof TypedFailure)) throw error;
      const { detail } = error.typed;
      return detail?.$case === 'failedPrecondition'
        ? `${detail.value.reason} ${detail.value.storeIds.join()}`
        : 'other';
    }
  }

  /** Commits the oldest proposal, or drops it. */
  settle(applied: boolean): void {
    this.#log.shift()?.settle(applied);
  }

  #propose(command: PlacementCommand): Promise<number> {
    return new Promise((resolve, reject) => {
      const settle = (applied: boolean): void => {
        const error = { message: 'lost', detail: undefined };
        const outcome = applied ? this.state.apply(command) : { ok: false as const, error };
        if (outcome.ok) resolve(outcome.value);
        else reject(new TypedFailure(outcome.error));
      };
      this.#log.push({ command, settle });
    });
  }
}

t.test('a store knows the members in its list, but not those added later', (t) => {
  const world = new World(3, 2);
  world.heartbeat(1, 3);
  world.heartbeat(2, 2);
  t.strictSame(world.uninformed(1, 2, 3), []);
  t.strictSame(world.uninformed(2, 3), []);
  t.strictSame(world.uninformed(3), [2], 'the second list does not have the third member');
  world.state.apply({ kind: 'putMember', memberId: 0, address: 'm4:1' });
  t.strictSame(world.uninformed(4), [1, 2]);
  t.strictSame(world.uninformed(3, 4), [2], 'one of them is enough');
  world.heartbeat(2, world.listVersion);
  t.strictSame(world.uninformed(4), [1]);
  t.end();
});

t.test('a store that has only the old address of a member does not know that member', (t) => {
  const world = new World(2, 1);
  world.heartbeat(1, world.listVersion);
  t.strictSame(world.uninformed(1), []);
  world.state.apply({ kind: 'putMember', memberId: 1, address: 'elsewhere:1' });
  t.strictSame(world.uninformed(1), [1]);
  world.heartbeat(1, world.listVersion);
  t.strictSame(world.uninformed(1), []);
  t.end();
});

t.test('the last report of a store counts until the store is down or removed', (t) => {
  const world = new World(2, 4);
  world.heartbeat(1, 0);
  world.heartbeat(2, world.listVersion);
  t.strictSame(world.uninformed(1, 2), [1, 3, 4], 'a store that has not reported knows no members');
  world.state.apply({ kind: 'buryStores', storeIds: [4] });
  world.view.setTime(times.storeDownMs);
  t.strictSame(world.uninformed(1, 2), [1, 3], 'the last report of the silent store still counts');
  world.view.setTime(times.storeDownMs + 1);
  t.strictSame(world.uninformed(1, 2), []);
  world.heartbeat(3, 0);
  t.strictSame(world.uninformed(1, 2), [3], 'it came back');
  t.end();
});

t.test('rejects a removal while a store knows no remaining voter, and names the store', async (t) => {
  const world = new World(3, 2);
  world.heartbeat(1, world.listVersion);
  world.heartbeat(2, 1);
  t.equal(await world.remove(1), 'STORES_NOT_TOLD 2', 'it knows the first member only');
  const begun = world.remove(2);
  world.settle(true);
  t.equal(await begun, 'begun');
  t.equal(await world.remove(1, { voters: [1, 2] }), 'STORES_NOT_TOLD 1,2', 'the third does not vote yet');
  world.heartbeat(2, world.listVersion);
  const now = world.remove(1);
  world.settle(true);
  t.equal(await now, 'begun');
});

t.test('errors of the state machine take precedence, and a repeated removal succeeds', async (t) => {
  const world = new World(2, 1);
  const unknown = world.remove(7);
  world.settle(true);
  t.equal(await unknown, 'MEMBER_NOT_FOUND ');
  world.heartbeat(1, world.listVersion);
  for (const title of ['begun', 'asked for twice']) {
    const removal = world.remove(1);
    world.settle(true);
    t.equal(await removal, 'begun', title);
    world.heartbeat(1, 0);
  }
  const last = world.remove(2);
  world.settle(true);
  t.equal(await last, 'LAST_MEMBER ');
});

t.test('force removes a member regardless of what the stores know', async (t) => {
  const world = new World(2, 1);
  t.equal(await world.remove(1), 'STORES_NOT_TOLD 1');
  const forced = world.remove(1, { force: true });
  world.settle(true);
  t.equal(await forced, 'begun');
  t.ok(world.state.members.get(1)?.leaving);
});

t.test(
  'rejects the second of two concurrent removals that would leave a store no member, unless the first is lost',
  async (t) => {
    const world = new World(3, 1);
    world.heartbeat(1, 2);
    const first = world.remove(1);
    t.equal(await world.remove(2), 'STORES_NOT_TOLD 1', 'it knows the first and the second');
    world.settle(false);
    t.equal(await first, 'other');
    const second = world.remove(2);
    world.settle(true);
    t.equal(await second, 'begun');
  },
);

t.test('the message names a few stores, and the detail lists all of them', async (t) => {
  const stores = storesNamedMax + 3;
  const world = new World(2, stores);
  const error: unknown = await world.removals.remove(1, { voters: [1, 2], force: false }).catch((e: unknown) => e);
  assert(error instanceof TypedFailure, 'a typed error');
  t.match(error.typed.message, /placement member 1 cannot be removed until .*: 1, 2, .*, 16 and 3 more$/);
  const { detail } = error.typed;
  t.equal(detail?.$case === 'failedPrecondition' ? detail.value.storeIds.length : 0, stores);
});
