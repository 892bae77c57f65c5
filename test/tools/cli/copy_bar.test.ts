import { execFileSync } from 'node:child_process';
import t from 'tap';
import { toShardInfo } from '../../../src/client/admin/results.js';
import type { CopyInfo } from '../../../src/client/index.js';
import { describeLeft } from '../../../src/tools/cli/commands/store_drain.js';
import { CopyProgress, ShardStatus } from '../../../src/gen/skerry/v1/admin.js';
import { compareShards, shardView } from '../../../src/tools/cli/commands/shard_view.js';
import { CopyBar } from '../../../src/tools/cli/copy_progress.js';
import { noTerminal, onTerminal } from './support/run_skerry.js';

const copy = (part: Partial<CopyInfo>): CopyInfo => ({
  ...CopyProgress.create(),
  state: 'copying',
  copiedBytes: 250,
  totalBytes: 1_000,
  ...part,
});

t.test('the bar describes each state of a copy', async (t) => {
  const format = (part: Partial<CopyInfo>): string => new CopyBar().format(copy(part));
  t.equal(
    format({ bytesPerS: 10.4, remainingMs: 72_000 }),
    '[#####               ] 25%, 250 B of 1000 B, 10 B/s, 1 min 12 s left',
  );
  t.match(format({ state: 'stalled', restarts: 2 }), /of 1000 B, stalled, 2 restarts$/);
  t.match(format({ copiedBytes: 1_000 }), /99%/, 'the total was underestimated');
  t.match(format({ copiedBytes: 1_000, state: 'installing' }), /100%.*installing$/);
  t.match(format({ copiedBytes: 0, estimated: true }), /1000 B to copy, progress not reported$/);
  t.equal(format({ copiedBytes: 0, totalBytes: 0 }), '');
  t.equal(new CopyBar().format(undefined, '2 replicas left'), '2 replicas left');
});

t.test('the bar counts the time of an installation, and drops a note that does not fit', async (t) => {
  const bar = new CopyBar();
  const installing = copy({ copiedBytes: 1_000, state: 'installing' });
  t.match(bar.format(installing, '1 replica', 80, 1_000), /installing; 1 replica$/);
  t.match(bar.format(installing, '1 replica', 70, 7_000), /installing \(6 s\)$/);
});

t.test('the bar of a drain keeps its place when a new placement leader starts another count', async (t) => {
  const bar = new CopyBar();
  t.match(bar.format(copy({ copiedBytes: 600, sinceUnixMs: 1 })), /600 B of 1000 B/);
  t.match(bar.format(copy({ copiedBytes: 0, totalBytes: 0 })), /600 B of 1000 B/, 'before the shards report');
  t.match(bar.format(copy({ copiedBytes: 150, totalBytes: 500, sinceUnixMs: 2 })), /650 B of 1000 B/);
  t.match(bar.format(copy({ copiedBytes: 400, totalBytes: 500, sinceUnixMs: 2 })), /900 B of 1000 B/);
});

t.test('the bar of an operator survives a failed poll, and needs a terminal', { skip: noTerminal }, async (t) => {
  const program = `const { withOperatorBar } = await import('./dist/src/tools/cli/operator_bar.js');
    let polls = 0, finish;
    const ended = new Promise((resolve) => (finish = resolve));
    const listOperators = async () => {
      if (++polls === 1) throw new Error('no leader');
      if (polls === 3) finish();
      return [{ operatorId: 7, steps: [], progress: ${JSON.stringify(copy({}))} }];
    };
    await withOperatorBar({ listOperators }, { operatorId: 7 }, async () => process.stderr.isTTY && ended);
    console.log('polls', polls);`;
  const command = `"${process.execPath}" --input-type=module -e "$PROGRAM"`;
  t.match(await onTerminal(command, '', { PROGRAM: program }), /not known: no leader.*\r.*25%.*\r.\[Kpolls/s);
  t.equal(execFileSync('/bin/sh', ['-c', `${command} 2>&1`], { env: { PROGRAM: program } }).toString(), 'polls 0\n');
});

t.test('shards are listed by keyspace and key', async (t) => {
  const starts = [
    ['b', ''],
    ['a', 'z'],
    ['a', ''],
    ['a', 'mm'],
    ['a', 'm'],
  ] as const;
  const views = starts.map(([keyspace, key], shardId) =>
    shardView(toShardInfo(ShardStatus.create({ keyspace, route: { shard: { shardId, startKey: Buffer.from(key) } } }))),
  );
  t.strictSame(
    views.sort(compareShards).map(({ shardId }) => shardId),
    [2, 4, 3, 1, 0],
  );
});

t.test('the progress of a drain names its store', async (t) => {
  t.equal(describeLeft(4, { leaders: 1, replicas: 5 }), '1 leader and 5 replicas left on store 4');
});
