import t from 'tap';
import type { Replica } from '../../../src/consensus/host/replica/replica.js';
import { rejectUnreadable } from '../../../src/consensus/host/turn/apply_job.js';
import { EntryType } from '../../../src/raft/message.js';

const kinds = ['new', 'replayed', 'membership'] as const;

t.test('only a new entry that follows no unapplied membership change is rejected', async (t) => {
  const backlogs = kinds.flatMap((a) => kinds.flatMap((b) => kinds.map((c) => [a, b, c])));
  for (const backlog of backlogs) {
    const rejected: number[] = [];
    const peer = {
      stopped: false,
      backlog: backlog.map((kind, index) => ({
        index,
        type: kind === 'membership' ? EntryType.EntryConfChange : EntryType.EntryNormal,
      })),
      proposedCommands: (index: number) => (backlog[index] === 'new' ? [] : null),
      stateMachine: { rejectUnreadable: (index: number) => rejected.push(index) > 0 },
    } as unknown as Replica;
    const accepted = [0, 1, 2].filter((entryOffset) => rejectUnreadable({ peer, entryOffset, keys: [] }));
    const expected = [0, 1, 2].filter((at) => backlog[at] === 'new' && !backlog.slice(0, at).includes('membership'));
    t.strictSame([accepted, rejected], [expected, expected], backlog.join());
  }
});
