import type { Prng } from '../../../src/base/prng.js';
import { toError } from '../../../src/base/thrown.js';
import type { Shard } from '../../../src/gen/skerry/v1/meta.js';
import type { SimCluster } from '../cluster.js';
import { createSource, pick } from '../draws.js';
import type { PlacementLoss } from '../placement_loss.js';
import { orNull } from '../scenarios/stage.js';
import type { Profile } from './profiles.js';
import { sendShardRequest } from './shard_requests.js';
import { TriggeredFaults } from './triggered_faults.js';

/** By default a log needs 5,120 entries or an idle minute, so a lagging replica would get no snapshot. */
const earlyCompaction = { checkMs: 300, entriesMin: 2, tailEntries: 1, idleTailEntries: 1, followerGraceMs: 300 };
const requestsPerStep = 2;

/** Drives the requests and faults of a profile (profiles.ts). Create it before the stores start. */
export class ProfileRun {
  readonly faults: TriggeredFaults;
  readonly #cluster: SimCluster;
  readonly #profile: Profile;
  readonly #prng: Prng;

  constructor(cluster: SimCluster, profile: Profile, placementLoss: PlacementLoss, seed: number) {
    this.#cluster = cluster;
    this.#profile = profile;
    this.#prng = createSource(seed, 'shard requests');
    this.faults = new TriggeredFaults(cluster, profile, placementLoss, createSource(seed, 'triggered faults'));
    if (profile.compactsEarly) for (const machine of cluster.stores) machine.compaction = earlyCompaction;
  }

  /** Runs the steps of one round, and returns at the instant at which their faults are repaired. */
  async runRound(steps: number, afterStep: (step: number) => void): Promise<void> {
    const { clock, net, environment } = this.#cluster;
    const admin = await clock.resolve(this.#cluster.admin());
    const isStalled = ({ shardId, replicas }: Shard): boolean =>
      replicas.every(({ storeId }) => this.faults.isStalled(shardId, storeId));
    net.setConditions(this.#profile.delayMs, 0);
    for (let step = 0; step < steps; step++) {
      this.faults.step();
      for (let count = 0; count < requestsPerStep; count++) {
        const name = pick(this.#prng, this.#profile.requests);
        const request = sendShardRequest(this.#cluster, admin, name, this.#prng, isStalled);
        orNull(request).catch((error: unknown) => environment.unexpected(toError(error)));
        await clock.advance(this.#prng.int(5, 75));
      }
      afterStep(step);
    }
    admin.close();
    this.faults.repair();
  }
}
