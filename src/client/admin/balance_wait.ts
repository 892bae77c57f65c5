import { AdminService } from '../../gen/skerry/v1/admin.js';
import { describeImbalance } from '../../model/balance_text.js';
import { hasErrorCode, SkerryError } from '../errors.js';
import type { AdminCaller } from './admin_caller.js';
import { type BalanceStatus, toBalanceStatus } from './results.js';

const balancePollMs = 1_000;

/** An obstacle does not end the wait, because most of them pass: cooldowns, restarts and closed windows. */
export async function waitForBalance(caller: AdminCaller, onStatus?: (status: BalanceStatus) => void): Promise<void> {
  const { runtime } = caller.connection;
  const { deadlineMs } = caller.limits(true, true);
  let last: BalanceStatus | null = null;
  while (runtime.nowMs() < deadlineMs) {
    const status = await pollBalance(caller);
    if (status !== null) onStatus?.(status);
    if (status?.balanced === true) return;
    last = status ?? last;
    await caller.abort.sleep(runtime, balancePollMs);
  }
  const state = last === null ? 'placement is unavailable' : describeImbalance(last);
  const message = `the wait has ended, but ${state}: see skerry cluster balance`;
  throw new SkerryError('DEADLINE_EXCEEDED', message, { details: { reason: 'NOT_BALANCED' } });
}

/** Returns null while placement is unavailable, because the moves continue afterwards. */
async function pollBalance(caller: AdminCaller): Promise<BalanceStatus | null> {
  try {
    return toBalanceStatus(await caller.read(AdminService.getBalance, {}));
  } catch (error) {
    if (hasErrorCode(error, 'PLACEMENT_UNAVAILABLE') || hasErrorCode(error, 'DEADLINE_EXCEEDED')) return null;
    throw error;
  }
}
