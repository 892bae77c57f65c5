import { must } from '../../../src/base/assert.js';
import { silentLogger } from '../../../src/base/logger.js';
import { Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import {
  type StoreCommand,
  type StoreSessionRequest,
  StoreSessionResponse,
} from '../../../src/gen/skerry/v1/placement.js';
import { ClusterView } from '../../../placement/view/cluster_view.js';
import { LeaderTable } from '../../../placement/view/leader_table.js';
import { moveLimitsDefault, shardSizesDefault } from '../../../placement/planning/planning_settings.js';
import { IdPool } from '../../../placement/operators/id_pool.js';
import type { Operator } from '../../../placement/operators/operator.js';
import { Planner } from '../../../placement/planning/planner.js';
import { Scrubber } from '../../../placement/scrub/scrubber.js';
import type { ScrubVerdict } from '../../../placement/scrub/verdict.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { ClusterState } from '../../../placement/state/cluster_state.js';
import { epochIsNewer } from '../../../placement/state/state_records.js';
import { finish } from '../../../placement/paced_work.js';
import type { StoreWorld } from './store_world.js';
import { placementMigration } from '../../../src/migration/placement/index.js';

const tickMs = 100;
const times = { storeDisconnectMs: 3_000, storeDownMs: 600_000 };

/**
 * Runs the real planner against the sessions of a StoreWorld, without a placement group. It repairs replicas
 * but does not balance them.
 */
export class PlannerDriver {
  readonly state = new ClusterState(placementMigration);
  readonly view: ClusterView;
  readonly finished: Operator[] = [];
  readonly scrubber: Scrubber;
  readonly #world: StoreWorld;
  readonly #planner: Planner;
  #framesHandled = 0;

  constructor(world: StoreWorld, replicaCount: number, bytesPerSecond = 64 * 1024 * 1024, sizes = shardSizesDefault) {
    this.state.restoreMeta({
      ...this.state.metaRecord,
      clusterVersion: { active: supportedVersions.max, required: supportedVersions.max },
    });
    this.#world = world;
    const state = (): ClusterState => this.state;
    this.view = new ClusterView({ state, leaders: new LeaderTable(), times, sinceMs: world.clock.nowMs });
    const send = (storeId: number, command: StoreCommand): void =>
      world.placement.sessions.get(storeId)?.frame({ ...StoreSessionResponse.create(), commands: [command] });
    let nextId = 10_000;
    const ids = new IdPool((count) => {
      ids.add(nextId, count);
      nextId += count;
    });
    this.#planner = new Planner({
      view: this.view,
      ids,
      limits: moveLimitsDefault,
      logger: silentLogger,
      sizes,
      balanceBlocker: () => ({ kind: 'switchedOff' }),
      send,
      finished: (operator) => this.finished.push(operator),
    });
    let nextCheckId = 2 ** 51;
    this.scrubber = new Scrubber({
      view: this.view,
      logger: silentLogger,
      bytesPerSecond,
      send,
      newCheckId: () => ++nextCheckId,
      onFinished: () => undefined,
    });
    const keyspace = { partitioning: Partitioning.RANGE, replicaCount, initialShards: 1, phase: 'ready' } as const;
    this.state.keyspaces.put({ ...keyspace, keyspaceId: 1, name: 'ks' });
    this.state.keyspaces.put({ ...keyspace, keyspaceId: 2, name: 'other', replicaCount: 1 });
  }

  /** Lets time pass in ticks of the planner until the condition holds. */
  async until(condition: () => boolean, what: string, maxMs = 60_000): Promise<void> {
    const endMs = this.#world.clock.nowMs + maxMs;
    while (!condition()) {
      if (this.#world.clock.nowMs >= endMs) throw new Error(`not within ${maxMs} ms of virtual time: ${what}`);
      await this.#world.clock.advance(tickMs);
      this.#tick();
    }
  }

  /** Compares a shard's replicas. */
  async verify(shardId: number): Promise<ScrubVerdict> {
    await this.until(() => this.state.shards.get(shardId) !== undefined, 'the shard is reported');
    const check = must(this.scrubber.request(shardId), 'a position in the queue');
    await this.until(() => check.verdict !== null, `a verdict on shard ${shardId}`, 600_000);
    return must(check.verdict, 'a verdict');
  }

  #tick(): void {
    this.view.setTime(this.#world.clock.nowMs);
    const { frames } = this.#world.placement;
    for (; this.#framesHandled < frames.length; this.#framesHandled++)
      this.#handleFrame(must(frames[this.#framesHandled], 'a frame'));
    finish(this.#planner.controller.tick());
    finish(this.#planner.checkShards());
    this.scrubber.tick();
  }

  /** Forgets the shards that were merged into others. */
  #forgetRemoved(): void {
    for (const shardId of this.state.takeChanges().shards) {
      if (this.state.shards.get(shardId) !== undefined) continue;
      this.#planner.shardRemoved(shardId);
      this.#planner.controller.shardChanged(shardId);
      this.view.forgetShard(shardId);
    }
  }

  #handleFrame(frame: StoreSessionRequest): void {
    const { storeId, store, shards, noLongerLed, results, checksums } = frame;
    if (this.state.stores.get(storeId) === undefined) {
      const record = { storeId, address: `store-${storeId}`, labels: [], version: '', engine: '' };
      this.state.stores.put({ ...record, state: 'up', directoryId: String(storeId) });
      this.view.trackStore(storeId);
    }
    for (const shardId of store === undefined ? [] : this.view.storeHeartbeat(storeId, store)) {
      this.#planner.shardChanged(shardId);
    }
    for (const report of shards) {
      const shard = must(report.shard, 'a shard');
      const epoch = must(shard.epoch, 'an epoch');
      this.view.shardReport(storeId, report);
      const known = this.state.shards.get(shard.shardId);
      if (known === undefined || epochIsNewer(epoch, known.epoch)) {
        this.state.apply({ kind: 'updateShards', shards: [shard] });
        this.#forgetRemoved();
      }
      this.#planner.shardChanged(shard.shardId);
    }
    for (const shardId of noLongerLed) this.view.noLongerLed(storeId, shardId);
    for (const { commandId, error } of results) {
      this.#planner.controller.commandResult(commandId, error);
      this.scrubber.commandResult(commandId, error);
    }
    for (const checksum of checksums) this.scrubber.checksumReported(storeId, checksum);
  }
}
