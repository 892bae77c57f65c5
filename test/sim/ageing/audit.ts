import { type AdminClient, SkerryClient } from '../../../src/client/index.js';
import type { SimCluster } from '../cluster.js';
import { expectRecovery, orNull } from '../scenarios/stage.js';
import type { SimClock } from '../sim_clock.js';
import { LivenessError } from '../verdict.js';
import { SimClient } from '../workload.js';
import { openKv, workKeyspace } from './lanes.js';
import { findStoredLeftover, findTableLeftover } from './leftovers.js';

/** Longer than a step of an operator may take in a healthy cluster. */
const operatorsEndMs = 90_000;
/**
 * A round skips more than any retention period, and then runs the periodic tasks that have become due. Some
 * tasks wait for fresh reports or count ticks, so every fourth round runs for longer.
 */
const round = { skipMs: 40 * 86_400_000, runMs: 2_500, longRunMs: 15_000 };
/** A task may need several rounds, and with small limits one for each shard. */
const roundsMax = 24;

interface AuditedRun {
  /** All shards that the run has had. */
  readonly shardIds: ReadonlySet<number>;
  /** Health rightly goes on reporting clocks that have drifted or jumped. */
  readonly hasWrongClocks: boolean;
  /** Checks the invariants. */
  readonly observe: () => void;
}

/**
 * The last phase of a run, which checks that nothing piles up in a cluster:
 *
 * 1. Every operator ends.
 * 2. All clients die and all entries are deleted. The stores must remove every other row by themselves.
 * 3. All keyspaces are dropped. Nothing may remain but what leftovers.ts lists.
 * 4. Health reports no problem.
 *
 * @throws LivenessError
 */
export async function audit(cluster: SimCluster, clock: SimClock, run: AuditedRun): Promise<void> {
  const { shardIds, observe } = run;
  const awaitRemoval = async (when: string, findLeftover: () => string | null): Promise<void> => {
    for (let rounds = 0, leftover = findLeftover(); leftover !== null; leftover = findLeftover()) {
      if (++rounds > roundsMax) throw new LivenessError(`years after ${when}, ${leftover}`);
      cluster.environment.log(`the audit waits because ${leftover}`);
      clock.skip(round.skipMs);
      await clock.advance(rounds % 4 === 0 ? round.longRunMs : round.runMs);
      observe();
    }
  };
  cluster.environment.log('the audit begins');
  SimClient.killAll(cluster.environment);
  await expectRecovery(cluster, () => cluster.convergenceProblem() ?? findOperator(cluster), operatorsEndMs);
  const admin = await clock.resolve(cluster.admin());
  const names = (await clock.resolve(admin.listKeyspaces())).map(({ name }) => name);
  await clock.resolve(Promise.all(names.map((name) => deleteEntries(cluster, name))));
  await awaitRemoval('all entries were deleted', () => findStoredLeftover(cluster));
  await expectRecovery(cluster, () => cluster.convergenceProblem());
  await cluster.removeLostStores();
  for (const name of names) await clock.resolve(admin.dropKeyspace(name));
  await awaitRemoval(
    'all keyspaces were dropped',
    () => findStoredLeftover(cluster) ?? findOperator(cluster) ?? findTableLeftover(cluster, shardIds),
  );
  await awaitHealth(clock, admin, run);
  admin.close();
}

/** Users cannot see the rows of queues, locks and idempotency records, so they do not delete them. */
async function deleteEntries(cluster: SimCluster, keyspace: string): Promise<void> {
  const client = new SimClient(`auditor-of-${keyspace}`, 0, cluster.environment, 1);
  if (keyspace === workKeyspace) {
    const kv = await openKv(client, keyspace);
    for await (const { key } of kv.list({})) await kv.delete(key, { timeoutMs: 30_000 });
  } else {
    const skerry = await client.open((options) => SkerryClient.connect({ ...options, keyspace, timeoutMs: 30_000 }));
    const keys: Buffer[] = [];
    for await (const { key } of skerry.scan()) keys.push(key);
    await Promise.all(keys.map((key) => skerry.delete(key)));
  }
  client.kill();
}

function findOperator(cluster: SimCluster): string | null {
  const [operator] = cluster.placementLeader()?.leading?.planner.table.running() ?? [];
  return operator === undefined ? null : `an operator runs: ${operator.plan.kind} of shard ${operator.plan.shardId}`;
}

async function awaitHealth(clock: SimClock, admin: AdminClient, { hasWrongClocks }: AuditedRun): Promise<void> {
  const isExpected = (finding: string): boolean => hasWrongClocks && /has a clock that|the wall clock of/.test(finding);
  for (const untilMs = clock.nowMs + 60_000; ;) {
    const status = await clock.resolve(orNull(admin.clusterStatus()));
    if (status?.storesUnheard === false && status.findings.every(isExpected)) return;
    if (clock.nowMs >= untilMs) throw new LivenessError(`an empty cluster is not healthy: ${String(status?.findings)}`);
    await clock.advance(1_000);
  }
}
