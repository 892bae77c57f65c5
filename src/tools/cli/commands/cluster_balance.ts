import type { Command } from 'commander';
import { formatDuration } from '../../../base/duration_text.js';
import { formatSize } from '../../../base/format_size.js';
import type { BalanceStatus } from '../../../client/index.js';
import { adminCommand } from '../command_context.js';
import { copyView, describeCopyView } from '../copy_progress.js';
import { type Column, printLines, tableLines } from '../output.js';

function balanceView({ balanced, replicas, leaders, bytes, remainingMs, progress, obstacles }: BalanceStatus) {
  return {
    state: balanced ? 'balanced' : obstacles.length > 0 ? 'blocked' : 'moving',
    balanced,
    replicas,
    leaders,
    bytes,
    remainingMs: remainingMs ?? null,
    progress: copyView(progress),
    obstacles,
  };
}
type BalanceView = ReturnType<typeof balanceView>;

const columns: readonly Column<BalanceView>[] = [
  { title: 'STATE', value: (b) => b.state },
  { title: 'REPLICAS LEFT', value: (b) => b.replicas },
  { title: 'LEADERS LEFT', value: (b) => b.leaders },
  { title: 'BYTES LEFT', value: (b) => formatSize(b.bytes) },
  { title: 'TIME LEFT', value: (b) => (b.remainingMs === null ? 'unknown' : formatDuration(b.remainingMs)) },
  { title: 'COPIED', value: (b) => (b.progress === null ? '-' : describeCopyView(b.progress)) },
];

const obstacleColumns: readonly Column<BalanceView['obstacles'][number]>[] = [
  { title: 'WANTS', value: (d) => d.wants },
  { title: 'HELD BACK BY', value: (d) => d.detail },
];

export function balanceCommand(): Command {
  return adminCommand('balance')
    .description('show what is left to move until the stores are balanced, how long it may take, and what blocks it')
    .run(async (admin) => {
      const view = balanceView(await admin.getBalance());
      const obstacles = view.obstacles.length === 0 ? [] : ['', ...tableLines(view.obstacles, obstacleColumns)];
      await printLines(view, [...tableLines([view], columns), ...obstacles]);
    });
}
