import type { LoggedChange } from '../../../src/client/index.js';
import { GroupAdditions } from '../group_additions.js';
import { SafetyError } from '../verdict.js';
import { connectRaw, splitInTwo, type Stage } from './stage.js';

const bursts = 8;
const leaseMs = 5_000;

/** Bursts of additions commit in groups, and every other one loses its responses for a while. */
export async function groupsKeepRevisions(stage: Stage): Promise<void> {
  const { clock } = stage.cluster;
  await splitInTwo(stage);
  const skerry = await clock.resolve(connectRaw(stage.client));
  await clock.resolve(skerry.history.setRetention(3_600_000));
  const after = await clock.resolve(skerry.history.closeRevision());
  const additions = new GroupAdditions();
  for (let burst = 0; burst < bursts; burst++) {
    const added = additions.addInBurst(skerry, stage.client.prng);
    await clock.resolve(Promise.all([added, burst % 2 === 1 && loseResponses(stage)]));
  }
  const upTo = await clock.resolve(skerry.history.closeRevision());
  const log: LoggedChange[] = [];
  const readLog = async (): Promise<void> => {
    for await (const { changes, resolved } of skerry.history.changes({ after })) {
      log.push(...changes);
      if (resolved >= upTo) return;
    }
  };
  await clock.resolve(readLog());
  additions.checkLog(log);
}

/** A group adds to leased counters in two shards. The lease must learn the revision that each ends with. */
export async function groupKeepsLease(stage: Stage): Promise<void> {
  const { cluster, kv } = stage;
  const { clock } = cluster;
  await splitInTwo(stage);
  const lease = await clock.resolve(kv.lease({ ttl: leaseMs }));
  const add = (at: number): Promise<unknown> => {
    const write = kv.atomic().sum('a-leased', 1, { lease }).set(`z-own-${at}`, 1);
    // The last writer of this counter is not the last member of the group.
    return (at < bursts - 2 ? write.sum('z-leased', 1, { lease }) : write).commit();
  };
  const added = Promise.all(Array.from({ length: bursts }, (_, at) => add(at)));
  await clock.resolve(Promise.all([added, loseResponses(stage)]));
  await clock.advance(3 * leaseMs);
  const counts = (await clock.resolve(kv.getMany(['a-leased', 'z-leased']))).map(({ value }) => Number(value)).join();
  if (counts !== `${bursts},${bursts - 2}`) throw new SafetyError(`counters under a lease have [${counts}]`);
  await clock.resolve(lease.release());
}

/** Drops the responses to the stage's client, from a random step of its commit on. */
async function loseResponses({ cluster, client }: Stage): Promise<void> {
  await client.pause(client.prng.random() * 20);
  for (const store of cluster.stores) cluster.net.cut(store.name, client.name);
  await client.pause(client.prng.random() * 1_000);
  cluster.net.healAll();
}
