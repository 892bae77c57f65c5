import { inCore, mutant } from './mutant.js';
import type { Mutant } from './mutant.js';

/* ReadIndex and leases: Raft §8, thesis §6.4. */

const roundFaults: readonly Mutant[] = [
  mutant(
    'read-without-a-round',
    'INV-10, thesis §6.4: a deposed leader would serve stale reads',
    'reads',
    'reads/reads',
    'return leadership.ownTermCommitted && hasLease(core, leadership);',
    'return leadership.ownTermCommitted;',
  ),
  mutant(
    'lease-read-before-an-own-term-commit',
    'INV-10, Raft §8',
    'reads',
    'reads/reads',
    'return leadership.ownTermCommitted && hasLease(core, leadership);',
    'return hasLease(core, leadership);',
  ),
  mutant(
    'round-read-before-an-own-term-commit',
    'INV-10, Raft §8',
    'reads',
    'reads/reads',
    'return leadership.ownTermCommitted && leadership.reads.hasFresh;',
    'return leadership.reads.hasFresh;',
  ),
  mutant(
    'heartbeat-enlists-reads-before-an-own-term-commit',
    'INV-10, Raft §8',
    'reads',
    'replication',
    'if (leadership.ownTermCommitted) reads.assignRound(core.log.commit);',
    'reads.assignRound(core.log.commit);',
  ),
  mutant(
    'read-index-from-before-the-own-term-commit',
    'INV-10, thesis §6.4: the index of the read is current',
    'reads',
    'reads/read_rounds',
    '      read.index = Math.max(read.index, commit);\n',
    '',
  ),
  {
    name: 'rounds-are-keyed-by-the-callers-context',
    breaks: 'INV-10, known Raft bug: a late answer to an earlier attempt with the same context confirms the later one',
    edits: [
      inCore(
        'reads/read_rounds',
        '    this.round++;\n',
        '    this.round = Math.max(this.#waiting.find((read) => read.round === 0)?.context ?? this.round, 1);\n',
      ),
    ],
    killedBy: ['raft/reads'],
  },
  mutant(
    'round-that-was-never-sent-counts',
    'INV-10',
    'reads',
    'reads/reads',
    ' || round > leadership.reads.round',
    '',
  ),
  mutant(
    'round-of-an-earlier-member-of-the-id-counts',
    'INV-10, INV-12, known Raft bug: progress across remove and add',
    'reads',
    'reads/reads',
    'round <= peer.roundFloor || ',
    '',
  ),
  mutant(
    'somebody-elses-answer-to-a-read-counts',
    'INV-10: only the leader that was asked knows',
    'leader_change',
    'roles/follower',
    '  if (m.from !== core.leaderId) return stepOk;\n',
    '',
  ),
];

/** Faults in the fast path for lease reads (Group.readsNow). */
const atOnceFaults: readonly Mutant[] = [
  atOnce(
    'read-at-once-without-a-lease',
    'INV-10, INV-15: a deposed leader would serve stale reads',
    '|| !this.core.canServeLeaseReads()',
    '|| !this.isLeader()',
  ),
  atOnce(
    'read-at-once-of-what-is-not-all-applied',
    'INV-10: another replica may have served what this one has not applied',
    'this.appliedIndex < this.core.commit || ',
    '',
  ),
  atOnce(
    'read-at-once-while-asleep',
    'INV-64: a leader that sleeps has no lease',
    '!this.#isOpen() || (leases && this.hibernation.isHibernating)',
    '!this.#isOpen()',
  ),
  atOnce(
    'reads-at-once-let-their-group-sleep',
    'INV-64: only a group that nobody uses sleeps',
    '    if (leases) this.#stayAwake();\n',
    '',
  ),
];

function atOnce(name: string, breaks: string, find: string, replace: string): Mutant {
  const file = 'src/consensus/host/replica/peer.ts';
  return { name, breaks, edits: [{ file, find, replace }], killedBy: ['consensus/host/reads_now'] };
}

const answerFaults: readonly Mutant[] = [
  mutant(
    'deposed-leader-drops-its-reads',
    'INV-11, known Raft bug: reads dropped without a result',
    'reads',
    'reads/reads',
    'for (const read of leadership.reads.drain()) completeRead(core, read, readFailedIndex);',
    'leadership.reads.drain();',
  ),
  mutant(
    'follower-with-a-new-leader-drops-its-reads',
    'INV-11, known Raft bug: reads dropped without a result',
    'reads',
    'reads/reads',
    '  for (const { context } of failed) core.readStates.push({ index: readFailedIndex, context });\n',
    '',
  ),
  mutant(
    'read-without-a-leader-is-dropped',
    'INV-11, known Raft bug: reads dropped without a result',
    'reads',
    'reads/reads',
    '    core.readStates.push({ index: readFailedIndex, context });\n    return false;',
    '    return false;',
  ),
  mutant(
    'read-past-the-limit-is-dropped',
    'INV-11, INV-63',
    'reads',
    'reads/reads',
    '  else if (!leadership.reads.add(read)) completeRead(core, read, readFailedIndex);\n',
    '  else leadership.reads.add(read);\n',
  ),
  mutant(
    'read-asked-of-a-follower-is-dropped',
    'INV-11, known Raft bug: reads dropped without a result',
    'reads',
    'roles/follower',
    '  completeRead(core, m, readFailedIndex);\n',
    '',
  ),
  mutant(
    'forwarded-read-waits-for-ever',
    'INV-11: questions and answers get lost',
    'reads',
    'tick',
    'core.forwardedReads !== null && failForwardedReads(core, core.ticks - core.config.electionTick);',
    'core.id === none;',
  ),
  mutant(
    'late-answer-is-a-second-answer',
    'INV-11: exactly one answer',
    'restart',
    'reads/reads',
    '  if (forwardedReads === null || at === -1) return;\n  forwardedReads.splice(at, 1);\n  if (forwardedReads.length',
    '  forwardedReads?.splice(at, 1);\n  if (forwardedReads?.length',
  ),
  mutant(
    'forgotten-leader-takes-the-reads-along',
    'INV-11',
    'reads',
    'roles/follower',
    '  failForwardedReads(core);\n  core.leaderId = none;',
    '  core.leaderId = none;',
  ),
  {
    name: 'host-uses-one-read-context-for-all-attempts',
    breaks: 'INV-10, INV-11, known Raft bug: ReadIndex keyed by a context that is not fresh',
    edits: [
      {
        file: 'src/consensus/host/replica/reads.ts',
        find: 'const context = this.#nextContext();',
        replace: 'const context = 1;',
      },
    ],
    killedBy: ['consensus/host/reads'],
  },
  {
    name: 'host-drops-reads-whose-round-failed',
    breaks: 'INV-11, known Raft bug: reads dropped without a result',
    edits: [
      {
        file: 'src/consensus/host/replica/reads.ts',
        find: "if (hasFailed) this.#complete(round.callbacks, this.#failure('notLeader'));",
        replace: 'if (hasFailed) return;',
      },
    ],
    killedBy: ['consensus/host/reads'],
  },
];

const leaseFaults: readonly Mutant[] = [
  {
    name: 'promise-begins-with-the-last-turn',
    breaks: 'INV-15: a voter promises from when it hears its leader',
    edits: [
      {
        file: 'src/consensus/host/turn/inbound.ts',
        find: '    this.#host.leaseClock.stampNow();\n',
        replace: '',
      },
    ],
    killedBy: ['consensus/host/leases'],
  },
  mutant(
    'lease-is-still-being-leader',
    'INV-15, known Raft bug: a lease that outlives an election',
    'reads',
    'reads/reads',
    'if (sentAt === null) return false;\n  return leaseClock?.covers(sentAt) ?? core.ticks - sentAt <= electionTick - leaseMarginTicks;',
    "return sentAt !== 0 && core.role === 'leader';",
  ),
  mutant(
    'lease-lasts-while-the-quorum-was-active-lately',
    'INV-15, known Raft bug: CheckQuorum as a lease',
    'reads',
    'reads/reads',
    'if (sentAt === null) return false;\n  return leaseClock?.covers(sentAt) ?? core.ticks - sentAt <= electionTick - leaseMarginTicks;',
    'return sentAt !== 0 && leadership.peers.quorumActive();',
  ),
  mutant(
    'lease-has-no-margin',
    'INV-15: clocks differ',
    'reads',
    'reads/reads',
    'electionTick - leaseMarginTicks',
    'electionTick',
  ),
  {
    name: 'lease-runs-from-the-answer',
    breaks: 'INV-15, thesis §6.4.1: it runs from the start of the round',
    edits: [
      inCore(
        'reads/reads',
        'core.ticks - sentAt <= electionTick',
        'core.ticks - leadership.reads.answeredAt <= electionTick',
      ),
      inCore('reads/read_rounds', '  #invalidUpTo = 0;\n', '  #invalidUpTo = 0;\n  answeredAt = 0;\n'),
      inCore(
        'reads/reads',
        '  peer.ackedRound = round;\n',
        '  peer.ackedRound = round;\n  leadership.reads.answeredAt = core.ticks;\n',
      ),
    ],
    killedBy: ['raft/reads'],
  },
  mutant(
    'voided-lease-is-used',
    'INV-15: none after a stall',
    'reads',
    'reads/read_rounds',
    'round <= this.#invalidUpTo || ',
    '',
  ),
  mutant(
    'campaign-against-the-own-promise',
    'INV-15: its own vote is promised as well',
    'reads',
    'election',
    '  if (!transfer && leaderLeaseLeft(core) > 0) return;\n',
    '',
  ),
  mutant(
    'promise-is-lost-at-restart',
    'INV-15',
    'reads',
    'core',
    'this.leaderContactAt = this.term > 0 ? 0 : -config.electionTick;',
    'this.leaderContactAt = -config.electionTick;',
  ),
  mutant(
    'promise-ends-with-the-term',
    'INV-15, known Raft bug: a lease that outlives an election',
    'reads',
    'election',
    '  return leaderLeaseLeft(core) > 0;\n',
    '  return false;\n',
  ),
  mutant(
    'promise-does-not-bind-in-the-own-term',
    'INV-15',
    'reads',
    'step_message',
    'return m.term === core.term && leaderLeaseLeft(core) > 0;',
    'return false;',
  ),
  mutant(
    'leader-with-a-lease-is-forgotten',
    'INV-15: whoever forgets it may vote',
    'election',
    'roles/follower',
    "  if (core.config.readOnlyOption === 'leaseBased' && core.config.leaseClock === undefined) return;\n",
    '',
  ),
  mutant(
    'lease-reads-without-check-quorum',
    'INV-15: nobody would keep a promise',
    'proposals',
    'config',
    "  assert(c.readOnlyOption === 'safe' || c.checkQuorum, 'raft: lease-based reads require CheckQuorum');\n",
    '',
  ),
];

export const reads: readonly Mutant[] = [...roundFaults, ...atOnceFaults, ...answerFaults, ...leaseFaults];
