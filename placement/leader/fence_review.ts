import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import { toError } from '../../src/base/thrown.js';
import type { Logger } from '../../src/base/logger.js';
import type { Waiters } from '../group/waiters.js';
import { fenceReviewMs, surveyTimeoutMs } from '../limits.js';
import { makePlan } from '../services/recovery_steps.js';
import { TypedFailure } from '../typed_failure.js';
import type { LeaderCall, LeadingMember } from './leader_call.js';
import type { LeaderWork } from './leader_work.js';
import { listLeavingIds } from '../recovery/range_records.js';

interface ReviewingMember extends LeadingMember {
  readonly waiters: Waiters;
  readonly options: { readonly runtime: Runtime; readonly logger: Logger; readonly fatal: (error: Error) => void };
}

/**
 * Lifts the fences of recoveries (store/replicas/recovery_fences.ts), on the placement leader. A plan can be
 * interrupted or outdated, so its end proves nothing. A fence stays while a step has yet to replace its shard, or
 * while a survey finds the shard's keys contested. The stores report their fences, so placement records none.
 */
export class FenceReview {
  readonly #member: ReviewingMember;
  readonly #work: LeaderWork;
  #timer: TimerHandle | null = null;
  #isClosed = false;

  constructor(member: ReviewingMember, work: LeaderWork) {
    this.#member = member;
    this.#work = work;
    this.#schedule();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  #schedule(): void {
    if (this.#isClosed) return;
    const { runtime, logger, fatal } = this.#member.options;
    this.#timer = runtime.after(fenceReviewMs, () => {
      this.#review()
        .catch((error: unknown) => {
          if (!(error instanceof TypedFailure)) fatal(toError(error));
          else logger.warn({ error: error.message }, 'cannot lift the fences of a recovery yet');
        })
        .finally(() => this.#schedule());
    });
  }

  /** @throws TypedFailure if a store does not respond, or if the leadership ends */
  async #review(): Promise<void> {
    const [member, work] = [this.#member, this.#work];
    const stores = member.state.stores.withoutTombstones();
    const fenced = stores.filter(({ storeId }) => (work.view.report(storeId)?.fenceCount ?? 0) > 0);
    if (fenced.length === 0) return;
    const until: LeaderCall['until'] = async (holds) => {
      await member.waiters.wait(() => holds() || member.leading !== work, surveyTimeoutMs);
    };
    const leavingIds = [...member.state.recoveries.all()].flatMap(listLeavingIds);
    // A plan that is applied meanwhile can set fences for which this survey is too old.
    const isUndisturbed = work.recovery.watchForPlans();
    const { contestedIds } = await makePlan({ member, work, until }, []);
    if (!isUndisturbed() || member.leading !== work) return;
    const shardIds = [...new Set([...contestedIds, ...leavingIds])];
    for (const { storeId } of fenced) work.keepFences(storeId, shardIds);
  }
}
