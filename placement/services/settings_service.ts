import type { ClusterSetting, HealthWarning, SetSettingsRequest } from '../../src/gen/skerry/v1/admin.js';
import type { LeaderWork } from '../leader/leader_work.js';
import { settingsAttemptsMax } from '../limits.js';
import { TypedFailure } from '../typed_failure.js';
import type { LeaderContext } from './unary.js';

export async function setSettings(
  { member, work, caller }: LeaderContext,
  { values }: SetSettingsRequest,
): Promise<{ settings: ClusterSetting[] }> {
  const before = work.settings.list();
  for (let attempt = 1; ; attempt++) {
    const outcome = await member.proposer.tryPropose(work.settings.toCommand(values));
    if (outcome.ok) break;
    // A concurrent change came first. This one is validated again on top of it.
    const { detail } = outcome.error;
    const isConflict = detail?.$case === 'failedPrecondition' && detail.value.reason === 'VERSION_NOT_MATCH';
    if (!isConflict || attempt === settingsAttemptsMax) throw new TypedFailure(outcome.error);
  }
  const settings = work.settings.list();
  for (const [at, { name, value }] of settings.entries()) {
    const old = before[at]?.value;
    if (!(name in values) || value === old) continue;
    work.events.add('settings', `${name} was changed from ${old} to ${value}`, { user: caller.author.user });
  }
  return { settings };
}

export function findPauseWarnings({ settings }: LeaderWork): HealthWarning[] {
  return settings
    .list()
    .filter(({ name, changed }) => changed && name.startsWith('pause.'))
    .map(({ name, value }) => ({
      problem: `placement has paused ${name.replace('pause.', '')}${value === 'true' ? '' : ` ${value}`}`,
      command: `skerry cluster settings reset ${name}`,
    }));
}
