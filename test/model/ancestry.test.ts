import t from 'tap';
import { judgeAncestry, ancestryRunsMax, type AncestryVerdict, type Ancestry } from '../../src/model/ancestry.js';
import { ancestryOf } from './ancestries.js';

const at = (sequence: number, ancestry: Ancestry): Ancestry => ({ ...ancestry, sequence });
const accepted = (ancestry: Ancestry): Ancestry => ({ ...ancestry, acceptedSequence: ancestry.sequence });
const restored = (restoredAtMs: number, ancestry: Ancestry): Ancestry => ({ ...ancestry, restoredAtMs });
const created = (createdAtMs: number, ancestry: Ancestry): Ancestry => ({ ...ancestry, createdAtMs });
/** An ancestry that has forgotten its earlier runs in a crash loop. */
const looping = (sequence: number): Ancestry =>
  ancestryOf(...Array.from({ length: ancestryRunsMax }, (_, i) => [100 + i, sequence] as const));

const first = [1, 0] as const;
const running = at(200, ancestryOf(first));
const restarted = at(260, ancestryOf(first, [2, 200]));
const clone = at(500, ancestryOf(first, [3, 100]));
const secondLog = created(5, { ...ancestryOf([5, 0]), logId: 'second' });

const cases: [string, Ancestry, Ancestry | undefined, AncestryVerdict][] = [
  ['a server that the witness has never seen', clone, undefined, 'continues'],
  ['the same run', running, at(150, running), 'continues'],
  ['a restart at the witnessed position', ancestryOf(first, [2, 200]), running, 'continues'],
  ['restarts that the witness has missed', ancestryOf(first, [2, 210], [3, 210], [4, 300]), running, 'continues'],
  ['a later run that lost its last batch again', ancestryOf(first, [2, 200], [3, 199]), running, 'continues'],
  ['a crash loop that has displaced the witnessed run', looping(200), running, 'continues'],
  ['a directory that has lost its list of runs', ancestryOf([5, 260]), restarted, 'continues'],
  ['a restored directory that has lost its list of runs', ancestryOf([5, 260]), restored(9, restarted), 'continues'],
  ['a log that an earlier release has replaced', { ...ancestryOf([5, 0]), logId: 'new' }, running, 'continues'],
  ['a second log that an administrator accepted', restored(9, secondLog), created(1, running), 'continues'],
  ['the log of a placement recovery', { ...secondLog, generation: 1 }, restored(9, running), 'continues'],
  ['a restore that an administrator accepted', restored(9, clone), restarted, 'continues'],

  ['a copy that lacks one witnessed batch', ancestryOf(first, [3, 199]), running, 'copy'],
  ['a copy that has since written more than the original', accepted(clone), running, 'copy'],
  ['a copy from before the last restart', accepted(clone), restarted, 'copy'],
  ['a copy of the stopped server', ancestryOf(first, [3, 200]), restarted, 'copy'],
  ['a copy with a batch that a power cut took from the original', ancestryOf(first, [3, 201]), restarted, 'copy'],
  ['a copy in a crash loop', looping(100), running, 'copy'],
  ['a copy from before all runs that the witness knows', clone, at(900, looping(800)), 'copy'],
  ['a copy from a release without ancestries', ancestryOf([3, 100]), at(200, ancestryOf([2, 150])), 'copy'],
  ['a machine whose memory was restored too', at(150, running), running, 'copy'],
  ['a second log under the same id', accepted(at(500, secondLog)), created(1, running), 'copy'],
  ['a second log beside one of an earlier release', secondLog, running, 'copy'],
  ['a log that a placement recovery has replaced', created(1, running), { ...secondLog, generation: 1 }, 'copy'],
  ['a copy from before an accepted restore', accepted(restarted), restored(9, clone), 'copy'],
  ['a copy from after an accepted restore', restored(9, clone), restored(9, running), 'copy'],

  ['a running original, after a clone', accepted(running), clone, 'original'],
  ['a restarted original, after a clone', accepted(restarted), clone, 'original'],
  ['an original, after a clone of the stopped server', accepted(restarted), ancestryOf(first, [3, 200]), 'original'],
  [
    'an original, after a clone without ancestry',
    accepted(ancestryOf([2, 150])),
    at(500, ancestryOf([3, 100])),
    'original',
  ],
  ['an original, after a second log', accepted(created(1, looping(200))), secondLog, 'original'],
  ['an original that no server has accepted, after a second log', created(1, running), secondLog, 'displaced'],
  ['an original that no server has accepted since', { ...running, acceptedSequence: 100 }, clone, 'displaced'],
  ['a delayed message of an earlier run', accepted(at(199, running)), restarted, 'displaced'],
];

for (const [name, presented, witnessed, verdict] of cases) {
  t.equal(judgeAncestry(presented, witnessed), verdict, `${name}: ${verdict}`);
}
