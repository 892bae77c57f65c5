import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { connect, type Kv, type KvOptions, SkerryError } from '../../../src/client/index.js';
import { SimWorld } from './sim_world.js';

/*
 * Three properties of the client, on a simulated cluster whose two shards meet at the key 'm'. A seed draws
 * the loads, their bursts, the latency of the links and the time of the fault.
 */

type Load = (kv: Kv, at: number) => Promise<unknown>;

class Trial implements Disposable {
  readonly world: SimWorld;
  readonly random: Prng;
  readonly linkMs: number;

  constructor(world: SimWorld, seed: number) {
    this.world = world;
    this.random = new Prng(seed);
    this.linkMs = this.random.int(1, 8);
    world.cluster.net.setConditions(this.random.int(0, 2), 0, this.linkMs);
  }

  async connect(options: Partial<KvOptions<unknown>> = {}): Promise<Kv> {
    const kv = await connect({ ...this.world.options(), ...options });
    await Promise.all(['a', 'z'].map((key) => kv.set(key, 0, { timeoutMs: 60_000 })));
    return kv;
  }

  /** Starts calls in random bursts. Returns the codes of those that fail, and the longest latency. */
  async offer(kv: Kv, load: Load, count: number, durationMs: number): Promise<{ codes: string[]; slowestMs: number }> {
    const { world, random } = this;
    const codes = new Set<string>();
    const calls: Promise<unknown>[] = [];
    let slowestMs = 0;
    while (calls.length < count) {
      const beganMs = world.clock.nowMs;
      const succeed = (): number => (slowestMs = Math.max(slowestMs, world.clock.nowMs - beganMs));
      const fail = (error: unknown): unknown => codes.add(error instanceof SkerryError ? error.code : String(error));
      const burst = random.int(1, Math.ceil(count / 25));
      for (let at = 0; at < burst; at++) calls.push(load(kv, calls.length).then(succeed, fail));
      await world.pass((burst * durationMs) / count);
    }
    await Promise.all(calls);
    return { codes: [...codes], slowestMs };
  }

  [Symbol.dispose](): void {
    for (const machine of this.world.cluster.machines) machine.kill();
  }
}

function mix(loads: readonly Load[]): Load {
  return (kv, at) => must(loads[at % loads.length], 'a load')(kv, at);
}

/** Calls that need only the second shard. */
const bystanders = mix([
  (kv, at) => kv.get(`x${at}`),
  (kv, at) => kv.set(`x${at}`, at),
  (kv, at) => kv.update(`x${at}`, () => at),
  (kv, at) => kv.getMany([`x${at}`, `y${at}`]),
  (kv, at) => Promise.all([kv.set(`x${at}`, 1), kv.set(`x${at}`, 2)]),
]);

/** Calls that need the first shard. */
export const floods = {
  gets: (kv, at) => kv.get(`a${at}`),
  puts: (kv, at) => kv.set(`a${at}`, at),
  'puts of one key': (kv, at) => kv.set('a', at),
  updates: (kv, at) => kv.update(`a${at}`, () => at),
  'reads of both shards': (kv, at) => kv.getMany([`n${at}`, `a${at}`]),
  'commits that begin in the dead shard': (kv, at) => kv.atomic().set(`a${at}`, 1).set(`n${at}`, 1).commit(),
  'commits that begin in the other shard': (kv, at) => kv.atomic().set(`n${at}`, 1).set(`a${at}`, 1).commit(),
} satisfies Record<string, Load>;

/** Isolation: the calls for a dead shard make no call for another shard fail. */
export async function checkIsolation(t: Test, seed: number, flood: Load): Promise<void> {
  using trial = new Trial(await SimWorld.start({ splitKeys: ['m'], replicas: 1 }), seed);
  const { world, random } = trial;
  const [dead, healthy] = world.shardIds().map((shardId) => world.leaderOf(shardId));
  t.ok(dead !== healthy);
  // Small limits let a few thousand calls exhaust them.
  const limits = { inFlightOps: random.int(100, 600), waitingBytes: random.int(500, 1_500) * 1_024 };
  const kv = await world.resolve(trial.connect({ ...limits, timeoutMs: 3_000 }));
  const store = must(dead, 'the store of the first shard');
  if (random.chance(0.5)) store.kill();
  else store.pause();
  const flooding = trial.offer(kv, flood, random.int(3_000, 4_000), random.int(0, 3_000));
  const [flooded, others] = await world.resolve(Promise.all([flooding, trial.offer(kv, bystanders, 100, 4_000)]));
  t.ok(flooded.codes.includes('CLIENT_OVERLOADED'), 'the flood has exhausted the memory');
  t.strictSame(others.codes, [], `seed ${seed}`);
  t.ok(others.slowestMs < 500, `seed ${seed}: the slowest call took ${others.slowestMs} virtual ms`);
  await world.resolve(kv.close());
}

/**
 * No needless refusal: a load that succeeds without shedding also succeeds with it, even while its client
 * overloads two keys. servable_loads.test.ts has the loads that need almost their whole timeout.
 */
export async function checkNoNeedlessRefusal(t: Test, seed: number): Promise<void> {
  const hot: Load = (kv, at) => kv.atomic().set('z', at).set('a', at).commit();
  for (const shedLoad of [false, true]) {
    using trial = new Trial(await SimWorld.startSingle({ splitKeys: ['m'] }), seed);
    const { world, random } = trial;
    // The backlog of the hot keys exceeds the slots.
    const limits = { inFlightOps: random.int(100, 300), timeoutMs: random.int(600, 900) };
    const kv = await world.resolve(trial.connect({ shedLoad, ...limits }));
    const heating = trial.offer(kv, hot, random.int(1_500, 3_000), 2_000);
    const [heated, others] = await world.resolve(Promise.all([heating, trial.offer(kv, bystanders, 100, 2_000)]));
    t.equal(heated.codes.includes('CLIENT_OVERLOADED'), shedLoad, `seed ${seed}: the hot keys are overloaded`);
    t.strictSame(others.codes, [], `seed ${seed}, shedLoad: ${shedLoad}`);
    await world.resolve(kv.close());
  }
}

export const shardChanges = ['no other change', 'a split', 'a merge'] as const;

/** Known outcomes: if a new leader serves well within the timeout, every write of a bulk load succeeds. */
export async function checkKnownOutcomes(t: Test, seed: number, change: (typeof shardChanges)[number]): Promise<void> {
  using trial = new Trial(await SimWorld.start({ splitKeys: ['m'] }), seed);
  const { world, random } = trial;
  // Only on fast links can thousands of new writes overtake a retry during its backoff.
  world.cluster.net.setConditions(0, 0, 1);
  const [shardId = 0, otherId = 0] = world.shardIds();
  const admin = await world.resolve(world.cluster.admin());
  const kv = await world.resolve(trial.connect({ timeoutMs: 60_000 }));
  const put: Load = (kv, at) => kv.set(`${at % 2 === 0 ? 'a' : change === 'a merge' ? 'n' : 'c'}${at}`, at);
  // This lets the windows grow.
  await world.resolve(trial.offer(kv, put, 300, 1_000));
  const disturb = async (): Promise<void> => {
    const leader = world.leaderOf(shardId);
    if (change === 'a split') await admin.splitShard({ shardId, splitKey: 'b' });
    if (change === 'a merge') await admin.mergeShards({ shardId: otherId, targetShardId: shardId });
    await world.pass(random.int(2, 12));
    leader.kill();
    await world.pass(random.int(1_000, 3_000));
    leader.boot();
  };
  const writing = trial.offer(kv, put, random.int(14_000, 18_000), 0);
  const [{ codes }] = await world.resolve(Promise.all([writing, disturb()]));
  t.strictSame(codes, [], `seed ${seed}`);
  admin.close();
  await world.resolve(kv.close());
}
