import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { AdminClient, OperatorInfo } from '../../../src/client/index.js';
import { SkerryError } from '../../../src/client/index.js';
import type { Shard } from '../../../src/gen/skerry/v1/meta.js';
import { SimCluster } from '../../sim/cluster.js';
import type { PlacementMachine } from '../../../src/testing/machines/placement_machine.js';
import { planOf } from '../../sim/plan.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import { VirtualClock } from '../../../src/testing/simulated/virtual_runtime.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';

/**
 * Real stores and three real placement members on a virtual clock. The placement leader crashes while an
 * operator is in progress. To delay the operator, the store that gets a replica is partitioned from the other
 * stores, but not from placement.
 */
class Stage {
  readonly clock: VirtualClock;
  readonly cluster: SimCluster;
  readonly admin: AdminClient;

  private constructor(clock: VirtualClock, cluster: SimCluster, admin: AdminClient) {
    this.clock = clock;
    this.cluster = cluster;
    this.admin = admin;
  }

  static async begin(): Promise<Stage> {
    const clock = new VirtualClock();
    const unexpected = (error: Error): never => {
      throw error;
    };
    const plan = { ...planOf(3), stores: 4, placements: 3, clockDrift: 0, syncMs: 1 };
    const cluster = new SimCluster(clock, plan, 3, { log: () => undefined, unexpected });
    await cluster.begin({ shards: 1 });
    return new Stage(clock, cluster, await clock.resolve(cluster.admin()));
  }

  get shard(): Shard {
    return must(this.cluster.shards()[0], 'a shard');
  }

  holds(storeId: number): boolean {
    return this.shard.replicas.some((r) => r.storeId === storeId);
  }

  /** The store without a replica. */
  get target(): StoreMachine {
    return must(
      this.cluster.stores.find(({ storeId }) => !this.holds(storeId)),
      'a store without a replica',
    );
  }

  cutOff(store: StoreMachine): void {
    for (const other of this.cluster.stores) {
      if (other === store) continue;
      this.cluster.net.cut(store.name, other.name);
      this.cluster.net.cut(other.name, store.name);
    }
  }

  /** Kills the placement leader permanently, and waits for a new one. */
  async failOver(): Promise<void> {
    const leader = must(this.cluster.placementLeader(), 'a leader');
    const machine = must(
      this.cluster.placements.find(({ member }) => member === leader),
      'its machine',
    );
    this.#keepDisconnected(machine);
    await this.clock.until(() => this.cluster.placementLeader() !== null, 'another member leads');
  }

  #keepDisconnected(machine: PlacementMachine): void {
    // Keep its supervisor from restarting it.
    machine.boot = () => undefined;
    machine.kill();
  }

  async operators(history = false): Promise<OperatorInfo[]> {
    return this.clock.resolve(this.admin.listOperators({ history, shardId: this.shard.shardId }));
  }

  /** Waits until the operator has finished in any state, and returns its entry in the history. */
  async ended(operatorId: number): Promise<OperatorInfo> {
    for (let polls = 0; polls < 600; polls++) {
      const found = (await this.operators(true)).find((o) => o.operatorId === operatorId);
      if (found?.endedAgeMs !== undefined) return found;
      await this.clock.advance(100);
    }
    throw new Error(`operator ${operatorId} does not end`);
  }

  /** Waits until the store has a replica of the shard. */
  async untilHeldBy(storeId: number): Promise<void> {
    await this.clock.until(() => this.holds(storeId), `store ${storeId} has a replica`);
  }
}

t.test('a move continues under the next placement leader, and copies no data twice', async (t) => {
  const stage = await Stage.begin();
  const { target } = stage;
  const from = must(stage.shard.replicas[0], 'a replica').storeId;
  stage.cutOff(target);
  const begun = await stage.clock.resolve(
    stage.admin.moveReplica({
      shardId: stage.shard.shardId,
      fromStoreId: from,
      toStoreId: target.storeId,
      wait: false,
    }),
  );
  await stage.untilHeldBy(target.storeId);
  const learner = must(
    stage.shard.replicas.find((r) => r.storeId === target.storeId),
    'a learner',
  ).replicaId;
  await stage.failOver();
  const [running] = await stage.operators();
  assertMatch(t, running, { operatorId: begun.operatorId, kind: 'move-replica', source: 'admin', currentStep: 0 });
  t.ok((running?.ageMs ?? 0) > begun.ageMs, 'it is as old as it is, not as the leader');
  stage.cluster.net.healAll();
  const ended = await stage.ended(begun.operatorId);
  t.equal(ended.state, 'success', ended.reason);
  t.notOk(stage.holds(from));
  const replicas = stage.shard.replicas.filter((r) => r.storeId === target.storeId);
  t.strictSame(
    replicas.map((r) => r.replicaId),
    [learner],
    'the replica that the first leader added is the one that stays',
  );
  const others = (await stage.operators(true)).filter((o) => o.source === 'checker');
  t.strictSame(others, [], 'no checker had to repair anything');
});

t.test("canceling an operator of an earlier leader restores the shard's target", async (t) => {
  const stage = await Stage.begin();
  const { target } = stage;
  stage.cutOff(target);
  const begun = await stage.clock.resolve(
    stage.admin.addReplica({ shardId: stage.shard.shardId, storeId: target.storeId, learner: false, wait: false }),
  );
  await stage.untilHeldBy(target.storeId);
  await stage.failOver();
  const canceled = await stage.clock.resolve(stage.admin.cancelOperator(begun.operatorId));
  t.equal(canceled.state, 'canceled');
  stage.cluster.net.healAll();
  await stage.clock.until(() => !stage.holds(target.storeId), 'the learner is removed again');
  t.equal(stage.shard.replicas.length, 3);
  await assertRejects(t, stage.clock.resolve(stage.admin.cancelOperator(begun.operatorId)), {
    code: 'OPERATOR_NOT_FOUND',
  });
});

/** Splits the first shard, and starts to merge the second half back into the first. */
async function halfMerged({ clock, cluster, admin, shard }: Stage): Promise<{ shardId: number; operatorId: number }> {
  const { shardId: targetShardId } = shard;
  await clock.resolve(admin.splitShard({ shardId: targetShardId, splitKey: Buffer.from([128, 0]), wait: true }));
  await clock.until(() => cluster.shards().length === 2, 'two shards');
  const { shardId } = must(cluster.shards()[1], 'the second half');
  const { operatorId } = await clock.resolve(admin.mergeShards({ shardId, targetShardId, wait: false }));
  const waits = (): boolean =>
    cluster.running().some(({ store }) => store.replicas.machine(shardId)?.isMerging === true);
  await clock.until(waits, 'the stores have begun');
  return { shardId, operatorId };
}

t.test('a merge that the stores have started is rolled back when it is canceled', async (t) => {
  const stage = await Stage.begin();
  const { clock, cluster, admin } = stage;
  const { shardId, operatorId } = await halfMerged(stage);
  const canceled = await clock.resolve(admin.cancelOperator(operatorId, { wait: true }));
  assertMatch(t, canceled, { state: 'canceled', reason: 'canceled by request; rolled back' });
  const shard = cluster.shards().find((s) => s.shardId === shardId);
  t.not(shard, undefined);
  t.equal(shard?.merge?.into, undefined);
  const history = await clock.resolve(admin.listOperators({ history: true, shardId }));
  assertMatch(
    t,
    history.find((o) => o.operatorId === operatorId),
    { state: 'canceled', reason: 'canceled by request; rolled back' },
  );
  const ended = { code: 'OPERATOR_NOT_FOUND', message: /has already ended as canceled/ };
  await assertRejects(t, clock.resolve(admin.cancelOperator(operatorId)), ended);
  const unknown = { code: 'OPERATOR_NOT_FOUND', message: /skerry operator list/ };
  await assertRejects(t, clock.resolve(admin.cancelOperator(999_999)), unknown);
});

t.test('a caller that waits during a failover gets the outcome from the next leader', async (t) => {
  const stage = await Stage.begin();
  const { target } = stage;
  stage.cutOff(target);
  const waiting = stage.admin.addReplica({
    shardId: stage.shard.shardId,
    storeId: target.storeId,
    learner: false,
    wait: true,
  });
  const outcome = waiting.then(
    () => 'done',
    (error: unknown) => (error instanceof SkerryError ? error.code : 'another error'),
  );
  await stage.untilHeldBy(target.storeId);
  const [running] = await stage.operators();
  await stage.failOver();
  stage.cluster.net.healAll();
  t.equal(await stage.clock.resolve(outcome), 'done', 'the client retries with its request id');
  const ended = await stage.ended(must(running, 'an operator').operatorId);
  t.equal(ended.state, 'success', ended.reason);
});
