import { inCore, mutant } from './mutant.js';
import type { Mutant } from './mutant.js';

/* Elections, votes, PreVote, CheckQuorum: Raft §5.1, §5.2, §5.4.1; thesis §4.2.3, §6.2, §9.6. */

const electionFaults: readonly Mutant[] = [
  mutant(
    'second-vote-in-a-term',
    'INV-8, Raft §5.2: one vote per term',
    'election',
    'election',
    '(core.vote === none && core.leaderId === none)',
    '(core.leaderId === none)',
  ),
  mutant(
    'vote-in-a-term-whose-leader-is-known',
    'INV-1: a term that has a leader needs no other',
    'paper',
    'election',
    '(core.vote === none && core.leaderId === none)',
    '(core.vote === none)',
  ),
  mutant(
    'vote-without-looking-at-the-log',
    'INV-4, Raft §5.4.1',
    'election',
    'election',
    'const granted = free && core.log.isUpToDate(m.index, m.logTerm);',
    'const granted = free;',
  ),
  mutant(
    'longer-log-beats-later-term',
    'INV-4, Raft §5.4.1',
    'election',
    'log/core_log',
    'return lastTerm > own || (lastTerm === own && lastIndex >= this.lastIndex());',
    'return lastIndex >= this.lastIndex();',
  ),
  mutant(
    'equal-logs-get-no-vote',
    'Raft §5.4.1: at least as up-to-date',
    'election',
    'log/core_log',
    '(lastTerm === own && lastIndex >= this.lastIndex())',
    '(lastTerm === own && lastIndex > this.lastIndex())',
  ),
  mutant('vote-is-not-noted', 'INV-8, Raft §5.2', 'election', 'election', '    core.vote = m.from;\n', ''),
  mutant(
    'vote-leaves-before-it-is-durable',
    'INV-8, INV-20, Raft figure 2',
    'election',
    'election',
    '  core.sendWhenDurable(response);\n  if (granted',
    '  core.send(response);\n  if (granted',
  ),
  mutant(
    'own-vote-counts-before-it-is-durable',
    'INV-8, INV-20',
    'election',
    'election',
    '      core.sendWhenDurable(vote);\n',
    '      core.votes?.set(id, true);\n      core.sendWhenDurable(vote);\n',
  ),
  mutant(
    'votes-are-asked-for-before-the-term-is-durable',
    'INV-8, INV-20: a candidacy is one log',
    'election',
    'election',
    'return core.config.asyncStorageWrites && core.config.earlyVoteRequests !== true;',
    'return false;',
  ),
  mutant(
    'vote-outlives-its-term',
    'Raft §5.2: a new term has a new vote',
    'election',
    'roles/transitions',
    '  core.vote = none;\n',
    '',
  ),
  mutant(
    'candidate-does-not-vote-for-itself',
    'INV-8: its vote of the term is its own',
    'restart',
    'roles/transitions',
    '  core.vote = core.id;\n',
    '',
  ),
  mutant(
    'higher-term-is-not-taken',
    'INV-1, Raft §5.1',
    'election',
    'step_message',
    '  becomeFollower(core, term, isFromLeader ? from : none);',
    '  if (leads) becomeFollower(core, term, from);',
  ),
  mutant(
    'messages-of-an-old-term-are-handled',
    'INV-1, Raft §5.1',
    'election',
    'step_message',
    '  else if (m.term !== 0 && m.term < core.term) return handleLowerTerm(core, m);\n',
    '',
  ),
  mutant(
    'two-leaders-of-a-term-go-unnoticed',
    'INV-1',
    'replication',
    'roles/follower',
    '    core.leaderId === none || core.leaderId === m.from,\n',
    '    true,\n',
  ),
  mutant(
    'strangers-answers-count',
    'INV-1: only members vote and acknowledge',
    'proposals',
    'step_message',
    '  if (isResponse(m.type) && !isMember(core.conf, m.from)) return notFound;\n',
    '',
  ),
];

const campaignFaults: readonly Mutant[] = [
  mutant(
    'pre-vote-raises-the-term',
    'thesis §9.6',
    'election',
    'step_message',
    'type === MsgType.MsgPreVote || (type',
    '(type',
  ),
  mutant(
    'pre-vote-takes-the-vote',
    'INV-8, thesis §9.6: a pre-vote is no vote',
    'leader_change',
    'election',
    'if (granted && !preVote) {',
    'if (granted) {',
  ),
  mutant(
    'late-pre-vote-counts',
    'thesis §9.6: a grant is for one candidacy',
    'election',
    'election',
    '  if (!m.reject && m.term !== core.term + 1) return stepOk;\n',
    '',
  ),
  mutant(
    'campaign-with-a-membership-change-to-apply',
    'INV-9, thesis §4.1',
    'election',
    'election',
    '  if (hasUnappliedConfChange(core)) return;\n',
    '',
  ),
  mutant(
    'campaign-when-the-entries-to-scan-are-not-in-memory',
    'INV-9, thesis §4.1',
    'election',
    'election',
    "if (typeof page === 'string' || page.length === 0) return true;",
    "if (typeof page === 'string' || page.length === 0) return false;",
  ),
  mutant(
    'learner-campaigns',
    'thesis §4.2.1: a learner does not vote in its own favour',
    'election',
    'core',
    'return isVoter(this.conf, this.id) &&',
    'return (isVoter(this.conf, this.id) || this.conf.learners.includes(this.id)) &&',
  ),
  {
    name: 'campaign-while-a-snapshot-is-stored',
    breaks: 'INV-4: its log is about to be replaced',
    edits: [
      inCore('core', ' && this.log.pendingSnapshot === null', ''),
      // The scan for membership changes would also prevent the campaign, because it hits the entries that the
      // snapshot replaces.
      inCore(
        'election',
        "if (typeof page === 'string' || page.length === 0) return true;",
        "if (typeof page === 'string' || page.length === 0) return page !== 'compacted';",
      ),
    ],
    killedBy: ['raft/election'],
  },
  mutant(
    'candidates-depose-a-leader-that-is-heard',
    'thesis §4.2.3',
    'election',
    'election',
    '  if (core.leaderId !== none && core.electionElapsed < electionTick) return true;\n',
    '',
  ),
  mutant(
    'promise-lasts-a-tick-too-long',
    'thesis §4.2.3',
    'election',
    'election',
    'core.electionElapsed < electionTick) return true',
    'core.electionElapsed <= electionTick) return true',
  ),
  mutant(
    'leader-without-a-quorum-stays',
    'thesis §6.2',
    'election',
    'tick',
    'if (checkQuorum && !leadership.peers.quorumActive()) {',
    'if (core.id === none) {',
  ),
  mutant(
    'activity-counts-for-ever',
    'thesis §6.2: heard in the last interval',
    'election',
    'tick',
    '    if (checkQuorum) leadership.peers.forgetActivity(core.id);\n',
    '',
  ),
  mutant(
    'timeouts-are-not-random',
    'Raft §5.2: split votes repeat',
    'election',
    'core',
    ' + Math.floor(random() * electionTick)',
    '',
  ),
  mutant(
    'priority-is-ignored',
    'INV-14',
    'election',
    'core',
    'electionTick * (1 + this.electionPriority)',
    'electionTick',
  ),
  mutant(
    'old-leader-is-not-told-of-the-term',
    'thesis §6.2: a stuck candidate must get back',
    'election',
    'step_message',
    '    if (checkQuorum || preVote) core.sendWhenDurable(core.message(MsgType.MsgAppResp, m.from));\n',
    '',
  ),
];

const lostHostFaults: readonly Mutant[] = [
  {
    name: 'candidates-of-a-lost-host-are-not-noticed',
    breaks: 'Raft §5.2: two candidates of one group split its vote',
    edits: [
      {
        file: 'src/consensus/host/turn/inbound.ts',
        find: 'if (peer?.hasMember(message.from) === true) this.#parts.campaigns.onVoteRequest(peer, message);',
        replace: '',
      },
    ],
    killedBy: ['consensus/host/hibernation'],
  },
  {
    name: 'second-replica-does-not-wait-for-all-of-the-first',
    breaks: 'Raft §5.2: two candidates of one group split its vote',
    edits: [
      {
        file: 'src/consensus/host/liveness/early_campaigns.ts',
        find: 'firstDone + rank * rankTicks',
        replace: 'dueTick + rank * rankTicks',
      },
    ],
    killedBy: ['consensus/host/hibernation'],
  },
  {
    name: 'own-timer-runs-beside-the-planned-campaign',
    breaks: 'Raft §5.2: two candidates of one group split its vote',
    edits: [
      {
        file: 'src/consensus/host/liveness/early_campaigns.ts',
        find: '    if (!host.diskStalled) peer.core.postponeElection(dueTick - host.tick);\n',
        replace: '',
      },
    ],
    killedBy: ['consensus/host/hibernation'],
  },
];

export const elections: readonly Mutant[] = [...electionFaults, ...campaignFaults, ...lostHostFaults];
