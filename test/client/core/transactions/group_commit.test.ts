import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { Prng } from '../../../../src/base/prng.js';
import { KeyspaceClient } from '../../../../src/client/core/keyspace_client.js';
import { clientOwner } from '../../../../src/client/core/write_caller.js';
import { connect, type Kv, SkerryError } from '../../../../src/client/index.js';
import { moveLeader } from '../../../sim/scenarios/stage.js';
import { rounds } from '../../../support/rounds.js';
import { listSeeds } from '../../../support/seeds.js';
import { SimWorld } from '../../support/sim_world.js';
import { times } from './support.js';

/* Writes that share only checks and counters do not commit one at a time. All times are virtual. */

const world = await SimWorld.start({ splitKeys: ['g', 'm'] });
const { clock, cluster } = world;
for (const [at, shard] of cluster.shards().entries())
  await moveLeader(cluster, shard, must(cluster.stores[at], 'a store'));
cluster.net.setConditions(0, 0, 2);

function toOutcome(write: Promise<{ readonly ok: boolean }>): Promise<string> {
  return write.then(
    ({ ok }) => (ok ? 'ok' : 'conflict'),
    (error: unknown) => {
      if (!(error instanceof SkerryError)) throw error;
      return error.code;
    },
  );
}

async function readNumbers(kv: Kv, keys: readonly string[]): Promise<number[]> {
  return (await kv.transaction((tx) => tx.getMany(keys), { timeoutMs: 60_000 })).map(({ value }) => Number(value));
}

await world.test(t, 'an unreachable shard of a later member does not fail the earlier ones', async (t, other) => {
  await using kv = await connect(world.options(undefined, 'cut-off'));
  cluster.net.cut('cut-off', world.leaderOf(must(world.shardIds()[1], 'a shard')).name);
  const rows = ['a-cut1', 'a-cut2', 'h-cut', 'a-cut3'];
  const writes = rows.map((row, at) =>
    toOutcome(
      kv
        .atomic()
        .set(row, 1)
        .sum('z-cut', 1)
        .commit({ timeoutMs: at < 3 ? 600 : 30_000 }),
    ),
  );
  t.strictSame(await Promise.all(writes.slice(0, 3)), ['ok', 'ok', 'DEADLINE_EXCEEDED']);
  cluster.net.healAll();
  t.equal(await writes[3], 'ok');
  t.strictSame(await readNumbers(other, [...rows, 'z-cut']), [1, 1, 0, 1, 3]);
});

await world.test(t, 'bursts of several clients on counters in two shards take few rounds', async (t, kv) => {
  await using other = await connect(world.options());
  await times(1_200, (at) =>
    (at % 2 === 0 ? kv : other).atomic().set(`h${at}`, 1).sum('a-sum', 2).max('z-max', at).commit({ timeoutMs: 1_000 }),
  );
  t.strictSame(await readNumbers(kv, ['a-sum', 'z-max', 'h1199']), [2_400, 1_199, 1]);
});

await world.test(t, 'the revision of an addition passes a check only until the next addition', async (t, kv) => {
  await using other = await connect(world.options());
  for (const isLastRefused of [false, true]) {
    const results = await times(6, (at) => {
      const write = kv.atomic().set(`h-own${at}`, 1).sum('a-own', 1).sum('z-own', 1);
      return (isLastRefused && at === 5 ? write.check({ key: 'h-own5', revision: null }) : write).commit();
    });
    const revisions = results.flatMap((result) => (result.ok ? [result.revision] : []));
    for (const [at, revision] of revisions.entries()) t.equal((await other.get(`h-own${at}`)).revision, revision);
    for (const key of ['a-own', 'z-own']) {
      const check = (revision: string) => toOutcome(other.atomic().check({ key, revision }).commit());
      t.strictSame(new Set(await Promise.all(revisions.slice(0, -1).map(check))), new Set(['conflict']));
      t.equal(await check(must(revisions.at(-1), 'a revision')), 'ok');
    }
  }
  t.strictSame(await readNumbers(kv, ['a-own', 'z-own']), [11, 11]);
});

/** Starts one addition per millisecond, and returns their outcomes. */
function addSteadily(kv: Kv, name: string, count: number, timeoutMs: number): Promise<string[]> {
  return times(count, async (at) => {
    await world.pass(at);
    return toOutcome(kv.atomic().set(`a-${name}${at}`, 1).sum(`z-${name}`, 1).commit({ timeoutMs }));
  });
}

await world.test(t, 'a group with little time waits for a shard that all its members need', async (t) => {
  await using kv = await connect({ ...world.options(), shedLoad: false });
  await kv.atomic().set('a-warm', 1).set('z-warm', 1).commit();
  // A commit now takes 160 ms, and a write waits for at most one other.
  cluster.net.setConditions(0, 0, 20);
  t.strictSame(new Set(await addSteadily(kv, 'brief', 400, 380)), new Set(['ok']));
  cluster.net.setConditions(0, 0, 2);
});

await world.test(t, 'a backlog whose oldest writes keep timing out is worked off', async (t) => {
  await using kv = await connect({ ...world.options(), shedLoad: false });
  await kv.atomic().set('a-warm', 1).set('z-warm', 1).commit();
  const store = world.leaderOf(must(world.shardIds()[2], 'a shard'));
  store.pause();
  clock.addTimer(250, () => store.resume());
  const outcomes = await addSteadily(kv, 'late', 700, 200);
  t.strictSame(new Set(outcomes.slice(400)), new Set(['ok']));
  const [total, ...rows] = await readNumbers(kv, ['z-late', ...outcomes.map((_, at) => `a-late${at}`)]);
  t.equal(total, rows.filter((row) => row === 1).length);
  t.ok(outcomes.every((outcome, at) => outcome === 'UNDETERMINED' || rows[at] === Number(outcome === 'ok')));
});

await world.test(t, 'checks share a key, and starve no writer of any client', async (t, kv) => {
  await using other = await connect(world.options());
  const save = (at: number): Promise<void> =>
    kv.transaction(async (tx) => void tx.set(`a${at}`, [(await tx.get('settings')).value]), { timeoutMs: 1_000 });
  await times(200, save);
  const over = new AbortController();
  const readers = times(16, async (at) => {
    await world.pass(at);
    while (!over.signal.aborted) await save(at);
  });
  for (const writer of [other, kv]) {
    for (const second of ['settings2', 'h-settings']) {
      await world.pass(50);
      t.equal(await toOutcome(writer.atomic().set(second, 1).set('settings', 1).commit({ timeoutMs: 300 })), 'ok');
    }
  }
  over.abort();
  await readers;
});

await world.test(t, 'each ticket keeps its own result, whichever gateways repeat it', async (t, kv) => {
  const gateways = await times(2, (at) => KeyspaceClient.connect(world.options(undefined, `gateway-${at}`)));
  const keys = ['a-ticket', 'z-ticket'];
  const add = async (gateway: number, sequence: number, operand = 1n) => {
    const ticket = {
      sessionId: 1_000_000,
      sequence,
      ackedBelow: 1,
      key: Buffer.from('a-ticket'),
      isRecent: () => true,
    };
    const mutations = keys.map((key) => ({ type: 'fold', key, by: 'sum', operand }) as const);
    const request = { mutations, report: true, ticket, writerId: 0, caller: clientOwner };
    const { revision, findings } = await must(gateways[gateway], 'a gateway').writeWithTicket(request, {});
    return {
      ok: true,
      revision,
      found: findings[0]?.found,
      values: findings.map(({ counter }) => Number(counter.readBigInt64BE())),
    };
  };
  const beganMs = clock.nowMs;
  const first = await times(30, (at) => add(0, at + 1));
  t.ok(clock.nowMs - beganMs < 100, 'they commit together');
  t.strictSame(
    first.map(({ found, values }) => [found, ...values]),
    first.map((_, at) => [at > 0, at + 1, at + 1]),
  );
  t.ok(first.every(({ revision }, at) => revision > (first[at - 1]?.revision ?? 0)));
  t.equal((await kv.raw.getEntry('z-ticket'))?.revision, first.at(-1)?.revision);
  const [one = [], ...others] = await times(3, (copy) => times(20, (at) => add(copy % 2, at + 21)));
  t.strictSame(others, [one, one]);
  t.strictSame(one.slice(0, 10), first.slice(20));
  t.strictSame(await readNumbers(kv, keys), [40, 40]);
  // The primary refuses this group for its used tickets, and the next leader gets a retry.
  await world.pass(200);
  const repeated = times(10, (at) => add(0, at + 21));
  const primary = must(cluster.shards()[0], 'a shard');
  const leader = world.leaderOf(primary.shardId);
  cluster.net.cut(leader.name, 'gateway-0');
  await world.pass(100);
  await moveLeader(cluster, primary, must(cluster.stores[1], 'a store'));
  t.strictSame(await repeated, first.slice(20));
  cluster.net.healAll();
  await moveLeader(cluster, primary, leader);
  const operands = [2n ** 63n - 41n, 1n, -1n];
  const outcomes = await Promise.all(operands.map((operand, at) => toOutcome(add(0, 41 + at, operand))));
  t.strictSame(outcomes, ['ok', 'FAILED_PRECONDITION', 'ok'], 'an overflow in the middle is noticed');
  for (const gateway of gateways) gateway.close();
});

await world.test(t, 'writes with tickets get their own results, whatever else they change', async (t, kv) => {
  const gateways = await times(2, (at) => KeyspaceClient.connect(world.options(undefined, `mixed-${at}`)));
  await kv.set('h-mixed3', 1);
  const write = (gateway: number, at: number, report: boolean) => {
    const key = Buffer.from('a-mixed');
    const ticket = { sessionId: 1_000_001, sequence: at + 1, ackedBelow: 1, key, isRecent: () => true };
    const mutations = [
      { type: 'delete', key: `h-mixed${at}` },
      { type: 'fold', key: `z-mixed${at % 2}`, by: 'sum', operand: BigInt(at) },
      { type: 'fold', key, by: 'sum', operand: 1n },
      { type: 'fold', key: 'z-mixed', by: 'sum', operand: 1n },
    ] as const;
    return must(gateways[gateway], 'a gateway').writeWithTicket(
      { mutations, report, ticket, writerId: 0, caller: clientOwner },
      {},
    );
  };
  const beganMs = clock.nowMs;
  const results = await times(6, (at) => write(0, at, true));
  t.ok(clock.nowMs - beganMs < 100, 'they commit together');
  t.strictSame(
    results.map(({ findings }) => findings.map((one) => (one.counter.length > 0 ? one.counter[7] : one.found))),
    [0, 1, 2, 4, 6, 9].map((sum, at) => [at === 3, sum, at + 1, at + 1]),
  );
  results.push(...(await times(6, (at) => write(0, at + 6, false))));
  const revisions = results.map(({ revision }) => revision);
  t.ok(revisions.every((revision, at) => revision > (revisions[at - 1] ?? 0)));
  t.strictSame(await times(12, (at) => write(1, at, at < 6)), results, 'another gateway gets the same results');
  const entries = await kv.raw.getEntries(['z-mixed0', 'z-mixed1', 'a-mixed']);
  t.strictSame(
    entries.map((entry) => entry?.revision),
    [10, 11, 11].map((at) => revisions[at]),
  );
  for (const gateway of gateways) gateway.close();
});

await world.test(t, 'an addition that overflows fails, even if the total of its group fits', async (t, kv) => {
  for (const keys of [
    ['a-full', 'z-free'],
    ['a-free', 'z-full'],
  ]) {
    const [full = ''] = keys.filter((key) => key.endsWith('full'));
    await kv
      .atomic()
      .sum(full, 2n ** 63n - 2n)
      .commit();
    const add = (amount: number) => keys.reduce((write, key) => write.sum(key, amount), kv.atomic()).commit();
    const outcomes = await Promise.all([1, 1, -1].map((amount) => toOutcome(add(amount))));
    t.strictSame(outcomes, ['ok', 'FAILED_PRECONDITION', 'ok']);
  }
});

await world.test(t, 'a burst of writes to one counter commits in groups', async (t, kv) => {
  const beganMs = clock.nowMs;
  await times(20, (at) => kv.atomic().sum('a-burst', 1).set(`z-burst${at}`, 1).commit());
  // One commit takes two Raft rounds of at least 4 ms each.
  t.ok(clock.nowMs - beganMs < 20 * 8);
});

await world.test(t, 'a counter error is definite, even if the first response was lost', async (t) => {
  await using kv = await connect(world.options(undefined, 'retrying'));
  await kv.set('a-text', 'not a counter');
  world.dropResponses('retrying');
  const outcome = toOutcome(kv.atomic().sum('a-text', 1).commit());
  await world.pass(4_500);
  cluster.net.healAll();
  t.equal(await outcome, 'FAILED_PRECONDITION');
});

interface Addition {
  readonly row: string;
  readonly amount: number;
  readonly client: number;
  outcome?: string;
}

/**
 * Each write stores its amount in a row and adds it to two totals. Such writes commute, so the history is
 * strictly serializable if every read sees whole writes, including all that were acknowledged or seen before.
 */
async function checkRandomHistory(reader: Kv, seed: number): Promise<string[]> {
  const prng = new Prng(seed);
  const clients = await times(2, (at) => connect(world.options(undefined, `writer-${seed}-${at}`)));
  const totals = [`a-total${seed}`, `z-total${seed}`];
  const additions: Addition[] = [];
  const problems: string[] = [];
  const write = async (addition: Addition): Promise<void> => {
    const atomic = must(clients[addition.client], 'a client').atomic().set(addition.row, addition.amount);
    for (const total of totals) atomic.sum(total, addition.amount);
    const kind = ['conflict', 'FAILED_PRECONDITION', 'ABORTED', 'DEADLINE_EXCEEDED'][prng.int(0, 24)] ?? 'ok';
    const abort = new AbortController();
    if (kind === 'conflict' || prng.chance(0.3))
      atomic.check({ key: kind === 'conflict' ? 'h-text' : 'h-absent', revision: null });
    if (kind === 'FAILED_PRECONDITION') atomic.sum('h-text', 1);
    if (kind === 'ABORTED') clock.addTimer(prng.int(0, 40), () => abort.abort());
    const timeoutMs = kind === 'DEADLINE_EXCEEDED' ? prng.int(5, 80) : 60_000;
    addition.outcome = await toOutcome(atomic.commit({ signal: abort.signal, timeoutMs }));
    const allowed = kind === 'ABORTED' || kind === 'DEADLINE_EXCEEDED' ? [kind, 'ok', 'UNDETERMINED'] : [kind];
    if (!allowed.includes(addition.outcome)) problems.push(`${addition.row}: ${addition.outcome} instead of ${kind}`);
  };
  let seen: readonly Addition[] = [];
  const read = async (): Promise<void> => {
    const required = [...seen, ...additions.filter(({ outcome }) => outcome === 'ok')];
    const [one, other, ...rows] = await readNumbers(reader, [...totals, ...additions.map(({ row }) => row)]);
    const sum = rows.reduce((all, amount) => all + amount, 0);
    if (one !== sum || other !== sum) problems.push(`the rows have ${sum}, and the totals ${[one, other].join()}`);
    const before = seen;
    seen = additions.filter((_, at) => rows[at] !== 0);
    for (const lost of required) if (!seen.includes(lost)) problems.push(`${lost.row} is missing`);
    for (const addition of seen) {
      const { row, client, outcome = 'ok' } = addition;
      if (!['ok', 'UNDETERMINED', 'ABORTED'].includes(outcome)) problems.push(`${row} was applied after ${outcome}`);
      const isLater = (old: Addition): boolean =>
        old.client === client && additions.indexOf(old) > additions.indexOf(addition);
      if (!before.includes(addition) && before.some(isLater)) problems.push(`${row} was overtaken`);
    }
  };
  const writes: Promise<void>[] = [];
  for (let burst = 0; burst < 8; burst++) {
    for (let left = prng.int(1, 20); left > 0; left--) {
      const row = `${'ahz'.charAt(prng.int(0, 2))}/${seed}/${additions.length}`;
      const addition = { row, amount: prng.int(-50, 100) || 1, client: prng.int(0, 1) };
      additions.push(addition);
      writes.push(write(addition));
    }
    await world.pass(prng.int(0, 30));
    if (prng.chance(0.25)) {
      world.dropResponses(`writer-${seed}-${prng.int(0, 1)}`);
      await world.pass(prng.int(1, 1_500));
      cluster.net.healAll();
    }
    await read();
  }
  await Promise.all(writes);
  await read();
  for (const client of clients) await client.close();
  return problems;
}

for (const seed of listSeeds(rounds(10))) {
  await world.test(t, `random bursts keep their order and their own outcomes, seed ${seed}`, async (t, kv) => {
    await kv.set('h-text', 'not a counter');
    t.strictSame(await checkRandomHistory(kv, seed), []);
  });
}
