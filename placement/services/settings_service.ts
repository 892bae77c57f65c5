import type { ClusterSetting, HealthWarning, SetSettingsRequest } from '../../src/gen/skerry/v1/admin.js';
import type { LeaderWork } from '../leader/leader_work.js';
import { settingsAttemptsMax } from '../limits.js';
import { TypedFailure } from '../typed_failure.js';
import type { ChangeContext } from '../calls/changes.js';

export async function setSettings(
  { work, caller, commit }: ChangeContext<{ settings: ClusterSetting[] }>,
  { values }: SetSettingsRequest,
): Promise<{ settings: ClusterSetting[] }> {
  const before = work.settings.list();
  for (let attempt = 1; ; attempt++) {
    try {
      await commit(work.settings.toCommand(values), {});
      break;
    } catch (error) {
      // A concurrent change came first. This one is validated again on top of it.
      const detail = error instanceof TypedFailure ? error.typed.detail : undefined;
      const isConflict = detail?.$case === 'failedPrecondition' && detail.value.reason === 'VERSION_NOT_MATCH';
      if (!isConflict || attempt === settingsAttemptsMax) throw error;
    }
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
      problem: `placement has paused ${name.replace('pause.', '').replace('_', ' ')}${value === 'true' ? '' : ` ${value}`}`,
      command: `skerry cluster settings reset ${name}`,
    }));
}
