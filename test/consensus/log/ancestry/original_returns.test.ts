import t from 'tap';
import { Prng } from '../../../../src/base/prng.js';
import { Witness } from '../../../../src/consensus/log/ancestry/witness.js';
import { ancestryRunsMax, currentRunId, judgeAncestry } from '../../../../src/model/ancestry.js';
import { currentBuild, ModelServer } from './model_server.js';

const [hostId, witnessId] = [1, 2];

/** Starts a server several times. Some other server accepts each run. */
async function runAccepted(server: ModelServer, starts: number): Promise<void> {
  for (let left = starts; left > 0; left--) {
    await server.start(currentBuild);
    server.write(10);
    server.tracker.reportPosition(witnessId);
    await server.settle();
    server.tracker.reportPosition(witnessId);
    server.tracker.noteAccepted();
  }
}

async function contact(server: ModelServer, witness: Witness): Promise<void> {
  const { tracker } = server;
  t.equal(witness.admit(hostId, tracker.present(witnessId), false), 'admitted');
  tracker.anchor('peer', witnessId);
  await server.settle();
  witness.noteAnchored(hostId, currentRunId(tracker.present()), witnessId);
}

/** Returns what a witness that has followed a copy makes of the original. */
async function judgeOriginal(starts: { original: number; copy: number }) {
  const original = new ModelServer('log', new Prng(1), { nowMs: 0 });
  const witness = new Witness({ nowMs: () => 0 }, {});
  await runAccepted(original, 1);
  await contact(original, witness);
  const copy = original.copy();
  original.write(5);
  await runAccepted(original, starts.original);
  await runAccepted(copy, starts.copy);
  await contact(copy, witness);
  return judgeAncestry(original.tracker.present(witnessId), witness.recall(hostId));
}

await t.test('a witness returns from a copy to the original within the starts that the manual states', async (t) => {
  t.equal(ancestryRunsMax, 32);
  t.equal(await judgeOriginal({ original: 32, copy: 32 }), 'original');
  t.equal(await judgeOriginal({ original: 33, copy: 2 }), 'copy');
  t.equal(await judgeOriginal({ original: 1, copy: 33 }), 'copy');
});
