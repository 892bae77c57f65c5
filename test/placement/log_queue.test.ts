import t from 'tap';
import { LogQueue } from '../../placement/leader/log_queue.js';
import type { PlacementCommand } from '../../placement/state/commands.js';

const itemsPerCommandMax = 3;
const backlogMax = 8;

interface Staged {
  readonly queue: LogQueue<string>;
  /** The items of each command. */
  readonly sent: string[][];
  readonly failures: unknown[];
  /** While this is false, proposals fail. */
  hasLeader: boolean;
  readonly flush: () => Promise<void>;
}

function stage(mayBeDropped?: (item: string) => boolean): Staged {
  const sent: string[][] = [];
  const failures: unknown[] = [];
  const queue = new LogQueue<string>({
    propose: () => (staged.hasLeader ? Promise.resolve() : Promise.reject(new Error('no leader'))),
    toCommand: (items): PlacementCommand => {
      sent.push([...items]);
      return { kind: 'allocateIds', count: items.length };
    },
    itemsPerCommandMax,
    backlogMax,
    ...(mayBeDropped === undefined ? {} : { mayBeDropped }),
    failed: (error) => failures.push(error),
  });
  const flush = async (): Promise<void> => {
    queue.flush();
    await new Promise((resolve) => setImmediate(resolve));
  };
  const staged: Staged = { queue, sent, failures, hasLeader: true, flush };
  return staged;
}

t.test('proposes queued items in bounded batches, one command at a time', async (t) => {
  const { queue, sent, flush } = stage();
  for (let id = 1; id <= itemsPerCommandMax + 1; id++) queue.add(id, `${id}`);
  queue.flush();
  queue.flush();
  t.equal(sent.length, 1);
  await flush();
  t.strictSame(sent, [['1', '2', '3'], ['4']]);
  t.equal(queue.size, 0);
});

t.test('retries items that were not committed, and keeps only the newest item per id', async (t) => {
  const staged = stage();
  const { queue, sent, failures, flush } = staged;
  staged.hasLeader = false;
  queue.add(1, 'old');
  queue.flush();
  queue.add(1, 'new');
  await flush();
  t.strictSame([sent, failures.length, queue.size], [[['old']], 1, 1]);
  staged.hasLeader = true;
  await flush();
  t.strictSame([sent, queue.size], [[['old'], ['new']], 0]);
  queue.add(1, 'old');
  queue.flush();
  queue.add(1, 'new');
  await flush();
  t.strictSame(sent.slice(2), [['old'], ['new']], 'including an item that was added while the older one was in flight');
});

t.test('above the backlog limit, drops the oldest droppable item', async (t) => {
  const { queue, sent, flush } = stage((item) => item !== 'needed');
  queue.add(1, 'needed');
  for (let id = 2; id <= backlogMax + 1; id++) queue.add(id, `${id}`);
  t.equal(queue.size, backlogMax);
  await flush();
  t.strictSame(sent[0], ['needed', '3', '4']);
});

t.test('proposes nothing after it is closed', async (t) => {
  const { queue, sent, flush } = stage();
  for (let id = 1; id <= itemsPerCommandMax + 1; id++) queue.add(id, `${id}`);
  queue.flush();
  queue.close();
  queue.add(9, 'late');
  await flush();
  t.equal(sent.length, 1);
});
