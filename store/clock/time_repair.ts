import pLimit from 'p-limit';
import { sleep } from '../../src/base/runtime.js';
import type { ClockReport, RepairTime } from '../../src/gen/skerry/v1/placement.js';
import type { ProposalOutcome } from '../../src/consensus/host/host.js';
import type { Replicas } from '../replicas/replicas.js';
import { proposeAdmin, proposeWrite } from '../shard/own_proposals.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';
import type { ClusterClock } from './cluster_clock.js';
import {
  clockAgreementMs,
  clockProblemMs,
  clockSettleMs,
  repairLockWaitMs,
  repairRetryMs,
  concurrentRepairsMax,
} from './limits.js';

interface TimeRepairOptions extends Pick<StoreParts, 'runtime' | 'logger'> {
  readonly clock: ClusterClock;
  readonly replicas: Pick<Replicas, 'machines' | 'group'>;
  /** Sends the store's report to placement. */
  readonly reportNow: () => void;
}

/** Finds the shards led by this store whose time is ahead of the cluster time, and sets them back on request. */
export class TimeRepair {
  readonly #options: TimeRepairOptions;
  /** Requests run sequentially. */
  readonly #requests = pLimit(1);
  readonly #shards = pLimit(concurrentRepairsMax);
  #latestRepairId = 0;
  #completedRepairId = 0;
  #isStopped = false;

  constructor(options: TimeRepairOptions) {
    this.#options = options;
  }

  report(): ClockReport {
    const { clock } = this.#options;
    const offsetsMs = this.#shardsAhead(clockProblemMs).map((machine) => machine.aheadMs());
    const { deviationMs } = clock.trusted;
    return {
      jumpMs: Math.abs(deviationMs) > clockProblemMs ? Math.round(deviationMs) : 0,
      unverified: clock.isOverdue,
      shardsAhead: offsetsMs.length,
      leadMsMax: offsetsMs.reduce((most, aheadMs) => Math.max(most, aheadMs), 0),
      repairId: this.#completedRepairId,
    };
  }

  /** Carries out placement's command. A request that is still waiting is replaced by a later one. */
  async run({ repairId, acceptClock }: RepairTime): Promise<void> {
    const { clock, runtime, logger, reportNow } = this.#options;
    this.#latestRepairId = repairId;
    if (acceptClock) {
      logger.warn(
        { stepMs: Math.round(clock.trusted.deviationMs) },
        'accepting the wall clock as an administrator requested',
      );
      clock.acceptWallClock();
      await sleep(runtime, clockSettleMs);
    }
    await this.#requests(async () => {
      if (repairId !== this.#latestRepairId) return;
      await this.#shards.map(this.#shardsAhead(clockAgreementMs), (machine) => this.#repair(machine));
      this.#completedRepairId = repairId;
      if (!this.#isStopped) reportNow();
    });
  }

  stop(): void {
    this.#isStopped = true;
  }

  #shardsAhead(byMs: number): ShardStateMachine[] {
    return [...this.#options.replicas.machines()].filter((machine) => this.#isAhead(machine, byMs));
  }

  #isAhead(machine: ShardStateMachine, byMs: number): boolean {
    const isLeader = this.#options.replicas.group(machine.shardId)?.isLeader() === true;
    return !this.#isStopped && isLeader && machine.phase === 'normal' && machine.aheadMs() > byMs;
  }

  /**
   * A repair has no effect while a transaction holds locks, so new transactions are blocked until it is
   * done.
   */
  async #repair(machine: ShardStateMachine): Promise<void> {
    const { replicas, runtime, clock, logger } = this.#options;
    // A repair reads every row.
    if (machine.isDamaged) return;
    const { shardId, timeEpoch } = machine;
    const aheadMs = machine.aheadMs();
    const deadlineMs = runtime.nowMs() + repairLockWaitMs;
    machine.isAwaitingRepair = true;
    while (this.#isAhead(machine, clockAgreementMs) && runtime.nowMs() < deadlineMs) {
      const group = replicas.group(shardId);
      if (group !== undefined && !machine.locks.hasLocks) {
        // An idle shard's time lags behind its leader's clock, and a repair can only set it back.
        await new Promise<ProposalOutcome>((resolve) => proposeWrite(group, [], resolve));
        const command = { $case: 'repairTime', value: { timeMs: clock.nowMs(), timeEpoch } } as const;
        await new Promise<ProposalOutcome>((resolve) => proposeAdmin(group, command, resolve));
      }
      if (machine.timeEpoch !== timeEpoch) {
        logger.warn({ shardId, leadMs: aheadMs }, 'time repair moved the clock of a shard back');
        break;
      }
      await sleep(runtime, repairRetryMs);
    }
    machine.isAwaitingRepair = false;
  }
}
