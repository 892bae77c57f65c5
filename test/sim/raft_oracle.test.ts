import t from 'tap';
import { assertThrows } from '../support/assertions.js';
import type { RaftHost } from './raft_oracle.js';
import { RaftOracle } from './raft_oracle.js';

/** A host with one replica of group 1, whose log holds entries of these terms from index 1 on. */
function host(
  replicaId: number,
  role: 'leader' | 'follower',
  term: number,
  commit: number,
  terms: number[],
  snapshotIndex = 0,
): RaftHost {
  const status = {
    groupId: 1,
    replicaId,
    role,
    term,
    leaderId: role === 'leader' ? replicaId : 0,
    commit,
    firstIndex: snapshotIndex + 1,
    stableIndex: snapshotIndex === 0 ? terms.length : snapshotIndex,
  };
  const log = {
    firstIndex: () => 1,
    lastIndex: () => terms.length,
    term: (index: number) => (index === 0 ? 0 : (terms[index - 1] ?? ('unavailable' as const))),
  };
  const groups = [{ groupId: 1, status: () => status }];
  return { name: `host-${replicaId}`, multi: { groups: () => groups }, raftLog: { group: () => log } };
}

t.test('a leader need not have an old entry that a later leader committed', async (t) => {
  const oracle = new RaftOracle();
  // Leader 1 wrote index 2 in term 2 and committed it in term 4; leader 3 had been elected in between,
  // without it.
  oracle.observe(host(1, 'leader', 4, 3, [1, 2, 4]));
  t.doesNotThrow(() => oracle.observe(host(3, 'leader', 3, 1, [1, 3])));
});

t.test('a leader must have all entries committed before its term, in any order of observation', async (t) => {
  const oracle = new RaftOracle();
  oracle.observe(host(1, 'follower', 4, 2, [1, 2]));
  oracle.observe(host(2, 'leader', 2, 2, [1, 2]));
  assertThrows(t, () => oracle.observe(host(3, 'leader', 3, 1, [1, 3])), { message: /^leader completeness: host-3/ });
});

t.test('a conflicting entry below the commit index is allowed only while a snapshot replaces it', async (t) => {
  const oracle = new RaftOracle();
  oracle.observe(host(1, 'leader', 3, 3, [1, 3, 3]));
  t.doesNotThrow(() => oracle.observe(host(2, 'follower', 3, 3, [1, 2, 2], 2)));
  assertThrows(t, () => oracle.observe(host(3, 'follower', 3, 3, [1, 2, 2])), { message: /^state machine safety/ });
});
