import { inCore, mutant } from './mutant.js';
import type { Mutant } from './mutant.js';

/* Membership changes, quorums and replication sessions: thesis chapter 4. */

const changeFaults: readonly Mutant[] = [
  mutant(
    'second-change-while-one-is-unapplied',
    'INV-9, thesis §4.1',
    'membership',
    'propose',
    "  if (leadership.pendingConfIndex > core.log.applied) return 'pending';\n",
    '',
  ),
  mutant(
    'change-before-the-predecessors-entries-are-applied',
    'INV-9, thesis §4.1',
    'membership',
    'roles/transitions',
    'pendingConfIndex: last,',
    'pendingConfIndex: 0,',
  ),
  mutant(
    'accepted-change-is-not-noted-as-pending',
    'INV-9, thesis §4.1',
    'membership',
    'propose',
    '    leadership.pendingConfIndex = first + i;\n',
    '',
  ),
  mutant(
    'change-while-joint',
    'INV-9, thesis §4.3',
    'membership',
    'propose',
    "  if (isJoint(core.conf) && !leaves) return 'joint';\n",
    '',
  ),
  mutant(
    'leaving-what-is-not-joint',
    'INV-9, thesis §4.3',
    'membership',
    'propose',
    "  if (!isJoint(core.conf) && leaves) return 'notJoint';\n",
    '',
  ),
  mutant(
    'two-voters-change-at-once',
    'INV-9, thesis §4.1: old and new majorities overlap',
    'changer',
    'confchange/conf_state',
    'if (differences(conf.voters, next.voters) > 1)',
    'if (differences(conf.voters, next.voters) > 2)',
  ),
  mutant(
    'several-changes-skip-the-joint-configuration',
    'INV-9, thesis §4.3',
    'changer',
    'confchange/conf_state',
    'const next = toMutableConf(conf, conf.voters);',
    'const next = toMutableConf(conf, []);',
  ),
  mutant(
    'demoted-voter-is-learner-at-once',
    'INV-9, thesis §4.3: it still votes in the outgoing half',
    'changer',
    'confchange/conf_state',
    '(isOutgoing ? next.learnersNext : next.learners).add(id);',
    'next.learners.add(id);',
  ),
  mutant(
    'demoted-voter-is-lost',
    'thesis §4.3',
    'changer',
    'confchange/conf_state',
    '  for (const id of next.learnersNext) next.learners.add(id);\n',
    '',
  ),
  mutant(
    'last-voter-can-be-removed',
    'thesis §4.1',
    'changer',
    'confchange/conf_state',
    "  if (next.voters.size === 0) return { ok: false, error: 'removedAllVoters' };\n  if (differences",
    '  if (differences',
  ),
  mutant(
    'joint-configuration-is-not-left-by-itself',
    'thesis §4.3',
    'membership',
    'confchange/apply_conf_change',
    'if (leadership === null || !core.conf.autoLeave ||',
    'if (leadership === null || core.conf.autoLeave ||',
  ),
  mutant(
    'joint-configuration-is-left-again-and-again',
    'INV-9',
    'membership',
    'confchange/apply_conf_change',
    ' || core.log.applied < leadership.pendingConfIndex) return;',
    ') return;',
  ),
  mutant(
    'removed-leader-stays',
    'thesis §4.2.2',
    'membership',
    'confchange/apply_conf_change',
    '    if (core.config.stepDownOnRemoval) becomeFollower(core, core.term, none);\n',
    '',
  ),
  mutant(
    'changed-quorum-commits-nothing',
    'thesis §4.1: nothing else may ask again',
    'restart',
    'confchange/apply_conf_change',
    '  if (maybeCommit(core, leadership) && core.config.eager) return;\n  for (const peer of leadership.peers.all) if (peer.id !== core.id) maybeSendAppend(core, peer, false);\n',
    '',
  ),
  mutant(
    'change-from-before-a-snapshot-is-applied-to-it',
    'INV-9',
    'membership',
    'confchange/apply_conf_change',
    'if (core.supersededConf === null) switchTo(core, outcome.conf, outcome.kept);',
    'if (core.id !== none) switchTo(core, outcome.conf, outcome.kept);',
  ),
];

const quorumFaults: readonly Mutant[] = [
  mutant(
    'one-less-than-a-majority-commits',
    'INV-4, Raft §5.3: more than half',
    'quorum',
    'quorum/majority',
    'return values[n - majoritySize(n)] ?? 0;',
    'return values[n - majoritySize(n) + 1] ?? 0;',
  ),
  mutant(
    'half-is-a-majority',
    'INV-1, INV-4, Raft §5.2: more than half',
    'quorum',
    'quorum/majority',
    'return Math.floor(n / 2) + 1;',
    'return Math.ceil(n / 2);',
  ),
  mutant(
    'incoming-half-commits-alone',
    'INV-9, thesis §4.3',
    'quorum',
    'quorum/majority',
    'return Math.min(incoming, outgoing);',
    'return incoming;',
  ),
  mutant(
    'one-half-wins-an-election',
    'INV-1, thesis §4.3',
    'quorum',
    'quorum/majority',
    '  if (a === b) return a;\n',
    "  if (a === 'won' || a === b) return a;\n",
  ),
  mutant(
    'outgoing-half-is-not-asked-for-votes',
    'thesis §4.3',
    'membership',
    'election',
    'for (const id of voterIds(core.conf)) {',
    'for (const id of core.conf.voters) {',
  ),
  mutant(
    'learners-count-for-commitment',
    'INV-4, thesis §4.2.1',
    'membership',
    'tracker/peer_table',
    'this.#incoming = conf.voters.map(getProgress);',
    'this.#incoming = members;',
  ),
  mutant(
    'quorum-of-the-incoming-half-is-active-enough',
    'thesis §4.3, §6.2',
    'membership',
    'tracker/peer_table',
    'hasMajority(this.#incoming, counts) && hasMajority(this.#outgoing, counts)',
    'hasMajority(this.#incoming, counts)',
  ),
];

const sessionFaults: readonly Mutant[] = [
  mutant(
    'late-acknowledgement-to-an-earlier-member-counts',
    'INV-12, known Raft bug: progress corrupted by a late ack after remove and add',
    'membership',
    'roles/leader',
    '  if (m.from !== core.id && m.context !== peer.session) return stepOk;\n',
    '',
  ),
  mutant(
    'member-that-came-back-has-the-old-session',
    'INV-12, known Raft bug: progress corrupted by a late ack after remove and add',
    'membership',
    'tracker/peer_table',
    '      this.#removals.set(peer.id, (this.#removals.get(peer.id) ?? 0) + 1);\n',
    '',
  ),
  mutant(
    'member-that-came-back-in-one-change-keeps-its-progress',
    'INV-12',
    'membership',
    'tracker/peer_table',
    'const known = kept.has(id) ? this.find(id) : null;',
    'const known = this.find(id);',
  ),
  mutant(
    'appends-carry-no-session',
    'INV-12',
    'membership',
    'replication',
    'core.message(MsgType.MsgApp, peer.id, peer.session)',
    'core.message(MsgType.MsgApp, peer.id)',
  ),
  mutant(
    'snapshots-carry-no-session',
    'INV-12',
    'membership',
    'replication',
    'core.message(MsgType.MsgSnap, peer.id, peer.session)',
    'core.message(MsgType.MsgSnap, peer.id)',
  ),
  mutant(
    'followers-do-not-echo-the-session',
    'INV-12',
    'async_storage',
    'core',
    'MsgAppResp, to, session)',
    'MsgAppResp, to)',
  ),
  {
    name: 'removed-and-added-in-one-change-is-the-same-member',
    breaks: 'INV-12: its disk is new',
    edits: [
      inCore(
        'confchange/conf_state',
        '  if (type === ConfChangeType.RemoveNode && !isOutgoing) next.kept.delete(id);\n',
        '',
      ),
    ],
    killedBy: ['raft/changer'],
  },
];

const placementFaults: readonly Mutant[] = [
  {
    name: 'member-with-an-old-list-does-not-dial-the-new-members',
    breaks:
      'a member is found by the others after all that it knew were replaced (simulator, seeds 8, 18 and 268 at 25e0482)',
    edits: [
      {
        file: 'placement/group/placement_member.ts',
        find: 'this.#newerList = list;',
        replace: '',
      },
    ],
    killedBy: ['placement/membership'],
  },
];

export const membership: readonly Mutant[] = [...changeFaults, ...quorumFaults, ...sessionFaults, ...placementFaults];
