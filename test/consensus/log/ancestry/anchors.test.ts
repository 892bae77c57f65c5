import t from 'tap';
import { AnchorTable } from '../../../../src/consensus/log/ancestry/anchors.js';
import { Witness } from '../../../../src/consensus/log/ancestry/witness.js';
import { witnessedHostsMax } from '../../../../src/consensus/log/limits.js';
import { judgeAncestry } from '../../../../src/model/ancestry.js';
import { ancestryOf } from '../../../model/ancestries.js';

const runOf = (runId: number) => ({ runId, startSequence: 10 * runId, startedAtMs: runId });

await t.test('the anchors grow with the witnesses and not with the starts', async (t) => {
  let table = new AnchorTable(undefined, runOf(1));
  for (let runId = 2; runId < 500; runId++) {
    table.add(runId % 3);
    table = new AnchorTable(table.all, runOf(runId));
  }
  t.strictSame(Object.keys(table.all.byWitnessId), ['0', '1', '2']);
});

await t.test('an anchor counts only after the write that contains it', async (t) => {
  const table = new AnchorTable(undefined, runOf(1));
  table.add(1);
  const written = table.all;
  table.add(2);
  t.equal(table.isAnchored(1), false);
  table.confirm(written);
  t.strictSame([table.isAnchored(1), table.isAnchored(2)], [true, false]);
});

await t.test('a witness whose anchor has left a full table still accepts the original', async (t) => {
  const first = new AnchorTable(undefined, runOf(1));
  first.add(0);
  const second = new AnchorTable(first.all, runOf(2));
  for (let id = 1; id <= witnessedHostsMax; id++) second.add(id);
  t.equal(second.add(witnessedHostsMax + 1), false, 'no anchor of the current run is dropped');
  t.strictSame([second.isExcluded(1), second.isExcluded(witnessedHostsMax + 1)], [false, true]);
  t.equal(Object.keys(second.all.byWitnessId).length, witnessedHostsMax);
  const record = { ...ancestryOf([1, 10]), sequence: 20, anchored: { witnessId: 0, runId: 1, sequence: 20 } };
  t.equal(judgeAncestry({ ...ancestryOf([2, 20]), anchors: second.select(0) }, record), 'continues');
});

await t.test('a witness keeps the record of a running server, however many others come and go', async (t) => {
  let nowMs = 0;
  const witness = new Witness({ nowMs: () => ++nowMs }, {});
  witness.admit(1, ancestryOf([1, 0]), false);
  for (let id = 2; id <= witnessedHostsMax + 1; id++) {
    witness.advance(1, 1, id);
    witness.admit(id, ancestryOf([id, 0]), false);
  }
  t.strictSame([witness.recall(1)?.sequence, witness.recall(2)], [witnessedHostsMax + 1, undefined]);
});
