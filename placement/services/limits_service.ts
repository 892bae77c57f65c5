import { must } from '../../src/base/assert.js';
import type { HealthWarning, KeyspaceLimitsStatus, SetKeyspaceLimitsRequest } from '../../src/gen/skerry/v1/admin.js';
import type { LeaderWork } from '../leader/leader_work.js';
import { quotaWarningShare } from '../limits.js';
import type { ChangeContext } from '../calls/changes.js';
import type { LeaderContext } from '../calls/unary.js';

export async function setLimits(
  ctx: ChangeContext<{ status: KeyspaceLimitsStatus }>,
  { keyspace: name, storageBytes, requestsPerSecond }: SetKeyspaceLimitsRequest,
): Promise<{ status: KeyspaceLimitsStatus }> {
  const { state } = ctx.member;
  const { keyspaceId } = state.keyspaces.findNamed(name);
  const { status } = getLimits(ctx, name);
  status.storageBytes = storageBytes ?? status.storageBytes;
  status.requestsPerSecond = requestsPerSecond ?? status.requestsPerSecond;
  await ctx.commit({ kind: 'setKeyspaceLimits', keyspaceId, storageBytes, requestsPerSecond }, { status });
  ctx.work.events.add('keyspace', `the limits of keyspace ${name} were set`, { user: ctx.caller.author.user });
  return getLimits(ctx, name);
}

export function getLimits({ member, work }: LeaderContext, name: string): { status: KeyspaceLimitsStatus } {
  const [status] = work.allowances.statuses([member.state.keyspaces.findNamed(name)]);
  return { status: must(status, 'the status of a keyspace') };
}

/**
 * A keyspace at its limit is a warning, not a health issue. The limit works as intended, and one tenant must
 * not block a rolling upgrade that waits for a healthy cluster.
 */
export function findLimitWarnings(work: LeaderWork): HealthWarning[] {
  return work.allowances.limitedStatuses().flatMap((status) => {
    const { name, storageBytes, usedBytes, requestsPerSecond, throttledPerSecond } = status;
    const warnings: HealthWarning[] = [];
    if (storageBytes > 0 && usedBytes >= storageBytes * quotaWarningShare) {
      const use = `keyspace ${name} uses ${Math.floor((100 * usedBytes) / storageBytes)}% of its storage quota`;
      const effect = usedBytes >= storageBytes ? ' and rejects writes that add data' : '';
      const problem = `${use}${effect}: delete data, or raise the quota`;
      warnings.push({ problem, command: `skerry keyspace limits set ${name} --storage SIZE` });
    }
    if (requestsPerSecond > 0 && throttledPerSecond > 0) {
      const problem = `keyspace ${name} is throttled by its limit of ${requestsPerSecond} requests per second`;
      warnings.push({ problem, command: `skerry keyspace limits set ${name} --rate COUNT` });
    }
    return warnings;
  });
}
