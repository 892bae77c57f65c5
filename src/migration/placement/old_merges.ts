import type { Logger } from '../../base/logger.js';
import { toError } from '../../base/thrown.js';
import type { Runtime, TimerHandle } from '../../base/runtime.js';
import type { Shard } from '../../gen/skerry/v1/meta.js';
import type { Waiters } from '../../../placement/group/waiters.js';
import { shardsPerCommandMax, surveyTimeoutMs } from '../../../placement/limits.js';
import type { ShardRecovery } from '../../../placement/recovery/recovery_plan.js';
import { makePlan } from '../../../placement/services/recovery_steps.js';
import { TypedFailure } from '../../../placement/typed_failure.js';
import { type LeaderCall, type LeadingMember, timeoutError } from '../../../placement/leader/leader_call.js';
import type { LeaderWork } from '../../../placement/leader/leader_work.js';

/** The pause before each attempt. It is longer than the stores need to commit or roll back a merge themselves. */
const attemptIntervalMs = 60_000;

interface MergingMember extends LeadingMember {
  readonly waiters: Waiters;
  readonly options: { readonly runtime: Runtime; readonly logger: Logger; readonly fatal: (error: Error) => void };
}

/** Whether the shard is the source of a merge that was prepared below cluster version 12. */
function hasOldMerge(shard: Shard | undefined): boolean {
  const into = shard?.merge?.into;
  return into !== undefined && into.isTargetLeft === undefined;
}

/** Whether a step only ends a merge. It keeps all replicas and writes, so it needs no confirmation. */
function onlyEndsMerge({ record: { range } }: ShardRecovery): boolean {
  return range?.action.kind === 'renew' && !range.action.startsTimeline && range.discards.length === 0;
}

/**
 * Ends the merges that were prepared below cluster version 12, on the placement leader. The proof that such a
 * merge was aborted can be missing from the target's list of merges (store/shard/merge_rules.ts), and its source
 * would then never serve again. The recovery planner finds those that nothing will decide, and renews their sources.
 */
export class OldMerges {
  readonly #member: MergingMember;
  readonly #work: LeaderWork;
  readonly #sources = new Set<number>();
  #timer: TimerHandle | null = null;
  #isClosed = false;

  constructor(member: MergingMember, work: LeaderWork) {
    this.#member = member;
    this.#work = work;
    for (const shard of member.state.shards.all()) if (hasOldMerge(shard)) this.shardChanged(shard.shardId);
  }

  shardChanged(shardId: number): void {
    if (!hasOldMerge(this.#member.state.shards.get(shardId))) this.#sources.delete(shardId);
    else this.#sources.add(shardId);
    this.#schedule();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  #schedule(): void {
    if (this.#timer !== null || this.#isClosed || this.#sources.size === 0) return;
    const { runtime, logger, fatal } = this.#member.options;
    this.#timer = runtime.after(attemptIntervalMs, () => {
      this.#attempt()
        .catch((error: unknown) => {
          if (!(error instanceof TypedFailure)) fatal(toError(error));
          else logger.warn({ shardIds: [...this.#sources], reason: error.message }, 'cannot end old merges yet');
        })
        .finally(() => {
          this.#timer = null;
          this.#schedule();
        });
    });
  }

  async #attempt(): Promise<void> {
    if (this.#sources.size === 0) return;
    await this.#work.recovery.runExclusively(() => this.#renewSources());
  }

  /** @throws TypedFailure if a store does not respond, or if the leadership ends */
  async #renewSources(): Promise<void> {
    const [member, work] = [this.#member, this.#work];
    const until: LeaderCall['until'] = async (holds) => {
      await member.waiters.wait(() => holds() || member.leading !== work, surveyTimeoutMs);
    };
    const ctx = { member, work, until };
    // The stores respond at different times, so a step counts only if two successive surveys agree on it.
    const [first, plan] = [await makePlan(ctx, []), await makePlan(ctx, [])];
    const { shards, recoveries } = member.state;
    const steps = new Set<ShardRecovery>();
    for (const shardId of this.#sources) {
      if (recoveries.get(shardId) !== undefined) continue;
      // The steps of a keyspace depend on each other, so they are applied together or not at all.
      const keyspaceId = shards.get(shardId)?.keyspaceId;
      const own = plan.recoveries.filter(({ shard }) => shard.keyspaceId === keyspaceId);
      if (!own.every(onlyEndsMerge) || plan.unrecoverable.some((one) => one.keyspaceId === keyspaceId)) {
        member.options.logger.warn({ shardId }, 'an old merge needs a confirmed recovery: run skerry recover plan');
      } else if (own.some(({ shard }) => shard.shardId === shardId) && first.planId === plan.planId) {
        for (const step of own) steps.add(step);
      }
    }
    const records = [...steps].map(({ record }) => record);
    for (let at = 0; at < records.length; at += shardsPerCommandMax) {
      if (member.leading !== work) throw timeoutError(ctx);
      await member.proposer.propose({ kind: 'recoverShards', shards: records.slice(at, at + shardsPerCommandMax) });
    }
  }
}
