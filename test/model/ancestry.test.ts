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

/** The anchor at witness 7, of a directory that has forgotten the anchored run. */
const anchoredAt = (runId: number, startSequence: number, endSequence: number): Ancestry => ({
  ...looping(900),
  anchors: { byWitnessId: { 7: { runId, startSequence, endSequence } }, sinceSequence: 0 },
});
const unanchoredSince = (sinceSequence: number): Ancestry => ({
  ...looping(900),
  anchors: { byWitnessId: {}, sinceSequence },
});
const anchoring: Ancestry = { ...restarted, anchored: { witnessId: 7, runId: 2, sequence: 260 } };
const loopingClone = { ...looping(100), earlier: { links: [{ runId: 1, successor: clone.runs[1] }] } };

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

  ['forgotten runs, of which the witnessed one is anchored', anchoredAt(2, 200, 260), anchoring, 'continues'],
  ['an anchor that the witness did not save', anchoredAt(3, 260, 300), anchoring, 'continues'],
  ['anchors that a rollback has dropped', unanchoredSince(260), anchoring, 'continues'],
  ['forgotten runs of a release without anchors', looping(900), anchoring, 'continues'],

  ['an often started copy from within the anchored run', anchoredAt(2, 200, 259), anchoring, 'copy'],
  ['an often started copy from before the anchored run', anchoredAt(1, 0, 300), anchoring, 'copy'],
  ['an often started copy from before the upgrade', unanchoredSince(259), anchoring, 'copy'],
  ['an often started copy from before an accepted restore', anchoredAt(3, 800, 900), restored(9, anchoring), 'copy'],
  [
    'an often started copy that the original has replaced',
    anchoredAt(3, 800, 900),
    { ...anchoring, copied: { runIds: [3] } },
    'copy',
  ],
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
  ['an original, after a clone in a crash loop', accepted(running), loopingClone, 'original'],
  ['an original, after a second log', accepted(created(1, looping(200))), secondLog, 'original'],
  ['an original that no server has accepted, after a second log', created(1, running), secondLog, 'displaced'],
  ['an original that no server has accepted since', { ...running, acceptedSequence: 100 }, clone, 'displaced'],
  ['a delayed message of an earlier run', accepted(at(199, running)), restarted, 'displaced'],
];

for (const [name, presented, witnessed, verdict] of cases) {
  t.equal(judgeAncestry(presented, witnessed), verdict, `${name}: ${verdict}`);
}
