import type { Command } from 'commander';
import { formatSize } from '../../../base/format_size.js';
import { plural } from '../../../base/plural.js';
import { type AdminClient, type PolicyStatus, SkerryError, type RangeInfo } from '../../../client/index.js';
import { adminCommand } from '../command_context.js';
import { CopyBar, copyView, describeCopy } from '../copy_progress.js';
import { withAdvice } from '../interrupts.js';
import { type Column, message, printLines, tableLines } from '../output.js';

/** Shows whether a policy is in effect, and waits for that. */

function rangeView({ state, approximateBytes, approximateKeys, ...range }: RangeInfo) {
  return {
    ...range,
    state,
    approximateBytes: approximateBytes ?? null,
    approximateKeys: approximateKeys ?? null,
  };
}

const columns: readonly Column<ReturnType<typeof rangeView>>[] = [
  { title: 'RANGE', value: (r) => r.name },
  { title: 'STATE', value: (r) => r.state },
  { title: 'SHARDS', value: (r) => r.shards },
  { title: 'KEYS', value: (r) => r.approximateKeys ?? '-' },
  { title: 'SIZE', value: (r) => (r.approximateBytes === null ? '-' : formatSize(r.approximateBytes)) },
  { title: 'RULES', value: (r) => r.rules },
];

export function statusCommand(): Command {
  return adminCommand('status')
    .description("show whether a keyspace's policy is in effect, and the size of each range")
    .argument('<keyspace>')
    .option('--wait', 'first wait until the policy is in effect, and fail if it cannot be met')
    .run(async (admin, keyspace: string, flags: { wait?: boolean }) => {
      if (flags.wait === true) await followPolicy(admin, keyspace);
      const status = await admin.getPolicyStatus(keyspace);
      const { revision, state, shards, unmetShards, blockedShards, progress } = status;
      const ranges = status.ranges.map(rangeView);
      const notes = ranges.filter(({ detail }) => detail !== '').map(({ name, detail }) => `${name}: ${detail}`);
      const isCopying = state !== 'met' && progress !== undefined && progress.totalBytes > progress.copiedBytes;
      if (isCopying) notes.push(`copied: ${describeCopy(progress)}`);
      await printLines(
        {
          revision,
          state,
          shards,
          unmetShards,
          blockedShards,
          progress: copyView(progress),
          ranges,
        },
        [...tableLines(ranges, columns), ...notes, `the policy of ${keyspace} ${describeState(status)}`],
      );
    });
}

function describeState({ state, shards, unmetShards, blockedShards, progress }: PolicyStatus): string {
  if (state === 'met') return 'is in effect';
  if (state === 'blocked') return `cannot be met at present (${blockedShards} of ${plural(shards, 'shard')} blocked)`;
  const pause = progress?.state === 'paused' ? '; pause.policy_moves is set' : '';
  return `is not met yet (${unmetShards} of ${plural(shards, 'shard')} left${pause})`;
}

/** Says what has become of a policy that was just set, and returns whether it is known to be in effect. */
export async function reportEffect(admin: AdminClient, keyspace: string): Promise<boolean> {
  const subject = `the policy of ${keyspace}`;
  let status: PolicyStatus;
  try {
    status = await admin.getPolicyStatus(keyspace);
  } catch (error) {
    // The change was made, so the command must not fail.
    if (!(error instanceof SkerryError)) throw error;
    message(`${subject} was set, but whether it is met is unknown: ${error.message}`);
    return false;
  }
  const isMet = status.state === 'met';
  if (isMet) message(`${subject} is now in effect`);
  else message(`${subject} was set, but ${describeState(status)}: see skerry keyspace policy status ${keyspace}`);
  return isMet;
}

/** Waits until the policy is in effect, with a progress bar on a terminal. */
export async function followPolicy(admin: AdminClient, keyspace: string): Promise<void> {
  const bar = new CopyBar();
  const advice = {
    work: `the moves for the policy of ${keyspace}`,
    wait: `keyspace policy status ${keyspace} --wait`,
    cancel: `keyspace policy set ${keyspace} --file EARLIER_POLICY`,
  };
  try {
    await withAdvice(advice, () =>
      admin.waitForPolicy(keyspace, ({ progress, unmetShards, blockedShards }) => {
        bar.show(
          progress,
          `${plural(unmetShards, 'shard')} left${blockedShards > 0 ? `, ${blockedShards} blocked` : ''}`,
        );
      }),
    );
  } finally {
    bar.clear();
  }
}
