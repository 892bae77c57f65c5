import t from 'tap';
import { StoreSessions } from '../../placement/leader/store_sessions.js';
import { lapsedKey } from '../../placement/operators/objections.js';
import type { StoreCommand } from '../../src/gen/skerry/v1/placement.js';
import { isSeedChosen, listSeeds } from '../support/seeds.js';
import { actions, waitForStep } from './fickle/actions.js';
import { FickleCluster } from './fickle/fickle_cluster.js';
import { checkRest } from './fickle/rest_rule.js';
import { stopDeclaredStores } from './fickle/stop_rule.js';
import { checkVoterChange } from './fickle/voter_rule.js';

/*
 * An administrator who keeps changing their mind works on a simulated cluster with mixed disks. Each action waits
 * for a random step of a running operator, and prefers its stores. The four rules are in fickle/*_rule.ts, and
 * test/sim/mutants/placement_mutants.ts has bugs that break them. SEED and SEED_COUNT select other runs.
 */

const actionsPerSeed = 40;

/** Shows the cluster each change of replicas that placement sends, until the returned function is called. */
function watchCommands(cluster: FickleCluster): () => void {
  const { prototype } = StoreSessions;
  const send = Reflect.get(prototype, 'send');
  prototype.send = function (this: StoreSessions, storeId: number, sent: StoreCommand): void {
    const { command } = sent;
    if (command?.$case === 'changeReplicas') {
      checkVoterChange(cluster, command.value);
      const operator = cluster.work.planner.table.onShard(command.value.shardId);
      if (operator?.waivers.includes(lapsedKey) === true)
        cluster.report(`${operator.plan.kind} of shard ${operator.plan.shardId} began without its reason`);
    }
    send.call(this, storeId, sent);
  };
  return () => void (prototype.send = send);
}

async function play(cluster: FickleCluster): Promise<void> {
  await cluster.start();
  for (let made = 0; made < actionsPerSeed && cluster.violation === null; made++)
    await cluster.pick(actions)(cluster, await waitForStep(cluster));
  await stopDeclaredStores(cluster);
  await checkRest(cluster);
}

const reached = new Set<string>();

for (const seed of listSeeds(3)) {
  t.test(`SEED=${seed} SEED_COUNT=1: placement keeps the four rules`, async (t) => {
    const cluster = new FickleCluster(seed);
    t.teardown(watchCommands(cluster));
    await play(cluster).catch((error: unknown) => cluster.report((error as Error).stack ?? String(error)));
    cluster.close();
    for (const name of cluster.reached) reached.add(name);
    const [problem = 'no rule is broken', ...events] = cluster.violation?.message.split('\n') ?? [];
    t.equal(cluster.violation === null, true, problem, { events });
  });
}

// A single chosen seed need not reach everything.
if (!isSeedChosen) {
  t.test('the seeds reach the steps of a move, and the subjects of the rules', async (t) => {
    for (const name of ['addLearner', 'enterJoint', 'leaveJoint', 'safe stop', 'finished drain'])
      t.ok(reached.has(name), name);
  });
}
