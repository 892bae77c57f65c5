import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { Prng } from '../../../../src/base/prng.js';
import { KeyspaceClient } from '../../../../src/client/core/keyspace_client.js';
import { clientOwner } from '../../../../src/client/core/write_caller.js';
import type { Kv } from '../../../../src/client/index.js';
import type { WriteResult } from '../../../../src/net/wire/kv_codec.js';
import { moveLeader } from '../../../sim/scenarios/stage.js';
import { rounds } from '../../../support/rounds.js';
import { listSeeds } from '../../../support/seeds.js';
import { SimWorld } from '../../support/sim_world.js';
import { times } from './support.js';

/*
 * A gateway commits the atomic writes of Go and Python, which report their counters, together with their
 * transactions, which do not. All times are virtual.
 */

const world = await SimWorld.start({ splitKeys: ['g', 'm'] });
const { clock, cluster } = world;
for (const [at, shard] of cluster.shards().entries())
  await moveLeader(cluster, shard, must(cluster.stores[at], 'a store'));
cluster.net.setConditions(0, 0, 2);

interface Fold {
  readonly key: string;
  readonly by: 'sum' | 'min' | 'max';
  readonly operand: bigint;
}

interface TicketedWrite {
  readonly sessionId: number;
  readonly sequence: number;
  /** The first counter is the key of the ticket. */
  readonly folds: readonly Fold[];
  readonly report: boolean;
}

function send(gateway: KeyspaceClient, { sessionId, sequence, folds, report }: TicketedWrite): Promise<WriteResult> {
  const key = Buffer.from(must(folds[0], 'a counter').key);
  const ticket = { sessionId, sequence, ackedBelow: 1, key, isRecent: () => true };
  const mutations = folds.map((fold) => ({ type: 'fold', ...fold }) as const);
  return gateway.writeWithTicket(
    { mutations, report, ticket, writerId: 0, caller: clientOwner },
    { timeoutMs: 60_000 },
  );
}

function toResponse({ revision, findings }: WriteResult): string {
  return [revision, ...findings.map(({ found, counter }) => `${found} ${counter.readBigInt64BE()}`)].join();
}

await world.test(t, 'atomic writes and transactions that share counters take few rounds', async (t) => {
  const gateway = await KeyspaceClient.connect(world.options());
  const folds = ['a-mixed', 'z-mixed'].map((key) => ({ key, by: 'sum', operand: 1n }) as const);
  const add = (at: number): Promise<WriteResult> =>
    send(gateway, { sessionId: 1_000_000, sequence: at + 3, folds, report: at % 2 === 1 });
  await add(-2);
  await world.pass(100);
  const beganMs = clock.nowMs;
  await add(-1);
  const aloneMs = clock.nowMs - beganMs;
  const results = await times(60, add);
  t.ok(clock.nowMs - beganMs < 10 * aloneMs, `${clock.nowMs - beganMs} ms, at ${aloneMs} ms for one write`);
  const reported = results.filter((_, at) => at % 2 === 1);
  t.strictSame(
    reported.map(({ findings }) => findings.map(({ counter }) => Number(counter.readBigInt64BE()))),
    reported.map((_, at) => [2 * at + 4, 2 * at + 4]),
  );
  gateway.close();
});

function applyFold({ by, operand }: Fold, value: bigint | undefined): bigint {
  if (value === undefined) return operand;
  if (by === 'sum') return value + operand;
  return operand > value === (by === 'max') ? operand : value;
}

/**
 * The first gateway loses responses, and the caller repeats some writes at the second one meanwhile, and all of
 * them at the end. Every response must be that of a serial execution in the order of the revisions.
 */
async function checkRandomTickets(kv: Kv, seed: number): Promise<string[]> {
  const prng = new Prng(seed);
  const first = await KeyspaceClient.connect(world.options(undefined, `first-${seed}`));
  const second = await KeyspaceClient.connect(world.options());
  const toFold = (key: string, by: Fold['by'] = 'sum'): Fold => ({ key, by, operand: BigInt(prng.int(-50, 100)) });
  const writes: TicketedWrite[] = [];
  const attempts: Promise<WriteResult[]>[] = [];
  for (let burst = 0; burst < 6; burst++) {
    for (let left = prng.int(2, 14); left > 0; left--) {
      const folds = [toFold(`a-total${seed}`), toFold(`z-total${seed}`)];
      if (prng.chance(0.1)) folds.reverse();
      if (prng.chance(0.4)) folds.push(toFold(`h-part${seed}/${prng.int(0, 2)}`));
      if (prng.chance(0.2))
        folds.push(prng.chance(0.5) ? toFold(`h-min${seed}`, 'min') : toFold(`h-max${seed}`, 'max'));
      const write = { sessionId: 1_000_001 + seed, sequence: writes.length + 1, folds, report: prng.chance(0.5) };
      const repeated = prng.chance(0.3) ? [world.pass(prng.int(0, 300)).then(() => send(second, write))] : [];
      writes.push(write);
      attempts.push(Promise.all([send(first, write), ...repeated]));
    }
    await world.pass(prng.int(0, 30));
    if (prng.chance(0.3)) {
      world.dropResponses(`first-${seed}`);
      await world.pass(prng.int(1, 1_500));
      cluster.net.healAll();
    }
  }
  const results = await Promise.all(attempts);
  const repeats = await Promise.all(writes.map((write) => send(second, write)));
  for (const gateway of [first, second]) gateway.close();

  const commits = writes.map((write, at) => ({ write, at, revision: must(repeats[at], 'a result').revision }));
  const values = new Map<string, bigint>();
  const problems: string[] = [];
  for (const { write, at, revision } of commits.sort((a, b) => a.revision - b.revision)) {
    const found = write.folds.map((fold) => {
      const earlier = values.get(fold.key);
      values.set(fold.key, applyFold(fold, earlier));
      return `${earlier !== undefined} ${applyFold(fold, earlier)}`;
    });
    // A caller that may not read the counters must not get them by repeating its ticket.
    const expected = [revision, ...(write.report ? found : [])].join();
    const responses = [...must(results[at], 'results'), must(repeats[at], 'a result')].map(toResponse);
    if (responses.some((one) => one !== expected)) problems.push(`${responses.join(' | ')} instead of ${expected}`);
  }
  for (const [key, value] of values) if ((await kv.get(key)).value !== value) problems.push(`${key} is not ${value}`);
  return problems;
}

for (const seed of listSeeds(rounds(5))) {
  await world.test(t, `each ticket has one result at all gateways, seed ${seed}`, async (t, kv) => {
    t.strictSame(await checkRandomTickets(kv, seed), []);
  });
}
