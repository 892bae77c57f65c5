import * as fc from 'fast-check';
import t from 'tap';
import { ConfChangeTransition, ConfChangeType } from '../../src/raft/confchange/conf_change.js';
import type { ConfChange } from '../../src/raft/confchange/conf_change.js';
import { checkConfState, isJoint, memberIds } from '../../src/raft/confchange/conf_state.js';
import type { ConfState } from '../../src/raft/message.js';
import { emptyBuffer } from '../../src/raft/message.js';
import { LetteredNode } from './support/lettered_node.js';
import { testConfig, voters } from './support/group.js';
import { MemoryRaftStorage } from './support/memory_storage.js';

/* Membership changes as a peer applies them, in every transition (thesis chapter 4). */

const idMax = 6;
const change: fc.Arbitrary<ConfChange> = fc.record(
  {
    transition: fc.constantFrom(...Object.values(ConfChangeTransition)),
    changes: fc.oneof(
      // Only an empty list leaves a joint configuration.
      fc.constant([]),
      fc.array(
        fc.record({
          type: fc.constantFrom(...Object.values(ConfChangeType)),
          replicaId: fc.integer({ min: 1, max: idMax }),
        }),
        { minLength: 1, maxLength: 4 },
      ),
    ),
    context: fc.constant(emptyBuffer),
  },
  { noNullPrototype: true },
);

function decides(conf: ConfState, set: number): boolean {
  return [conf.voters, conf.votersOutgoing].every(
    (half) => half.length === 0 || half.filter((id) => (set & (1 << id)) !== 0).length * 2 > half.length,
  );
}

/** Returns true if every quorum of `one` intersects every quorum of `other`. */
function overlap(one: ConfState, other: ConfState): boolean {
  const everybody = 2 ** (idMax + 1) - 1;
  // The largest set that is disjoint from `set` is its complement.
  for (let set = 0; set <= everybody; set++) if (decides(one, set) && decides(other, everybody & ~set)) return false;
  return true;
}

function follower(conf: ConfState): LetteredNode {
  return new LetteredNode(testConfig(1), new MemoryRaftStorage(conf));
}

void t.test('consecutive configurations have overlapping quorums with every transition type', async (t) => {
  const seen = { joint: 0, left: 0, simple: 0, refused: 0 };
  await fc.assert(
    fc.property(fc.array(change, { minLength: 1, maxLength: 14 }), (changes) => {
      const node = follower(voters(1, 2, 3));
      for (const c of changes) {
        const before = node.confState;
        const after = node.applyConfChange(c);
        checkConfState(after);
        if (after !== node.confState || after.voters.length === 0 || !overlap(before, after)) return false;
        if (after === before) seen.refused++;
        else if (isJoint(after)) seen.joint++;
        else if (isJoint(before)) seen.left++;
        else seen.simple++;
      }
      return true;
    }),
    { numRuns: 300 },
  );
  t.ok(Math.min(...Object.values(seen)) > 10, `every transition type was covered: ${JSON.stringify(seen)}`);
});

void t.test('the overlap check detects configurations with disjoint quorums', async (t) => {
  t.notOk(overlap(voters(1, 2, 3), voters(1, 4, 5)));
  t.notOk(overlap(voters(1), voters(1, 2, 3)), 'two joint changes skipped: {1} and {2, 3}');
  t.ok(overlap(voters(1, 2, 3), voters(1, 2, 3, 4)));
  t.ok(overlap(voters(1, 2, 3), { ...voters(4, 5, 6), votersOutgoing: [1, 2, 3] }));
});

void t.test('a joint configuration is left automatically unless the transition is explicit', async (t) => {
  let joint = 0;
  await fc.assert(
    fc.property(change, (c) => {
      const after = follower(voters(1, 2, 3)).applyConfChange(c);
      if (!isJoint(after)) return !after.autoLeave;
      joint++;
      const single = c.transition === ConfChangeTransition.Auto && c.changes.length === 1;
      return !single && after.autoLeave === (c.transition !== ConfChangeTransition.JointExplicit);
    }),
    { numRuns: 300 },
  );
  t.ok(joint > 50, `${joint} changes were joint`);
});

void t.test('entering and leaving a joint configuration gives each replica its requested role', async (t) => {
  let compared = 0;
  await fc.assert(
    fc.property(change, (c) => {
      const node = follower({ ...voters(1, 2, 3), learners: [4] });
      const after = node.applyConfChange({ ...c, transition: ConfChangeTransition.JointImplicit });
      if (!isJoint(after)) return true;
      compared++;
      const left = node.applyConfChange({ transition: ConfChangeTransition.Auto, changes: [], context: emptyBuffer });
      const wanted = new Map<number, 'voter' | 'learner'>([1, 2, 3].map((id) => [id, 'voter']));
      wanted.set(4, 'learner');
      for (const { type, replicaId } of c.changes) {
        if (type === ConfChangeType.AddNode) wanted.set(replicaId, 'voter');
        else if (type === ConfChangeType.AddLearnerNode) wanted.set(replicaId, 'learner');
        else if (type === ConfChangeType.RemoveNode) wanted.delete(replicaId);
      }
      const roleOf = (id: number): string | undefined =>
        left.voters.includes(id) ? 'voter' : left.learners.includes(id) ? 'learner' : undefined;
      return memberIds(left).length === wanted.size && [...wanted].every(([id, role]) => roleOf(id) === role);
    }),
    { numRuns: 300 },
  );
  t.ok(compared > 50, `${compared} changes were compared`);
});
