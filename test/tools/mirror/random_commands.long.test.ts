import t from 'tap';
import { MirrorModel } from './support/mirror_model.js';

const firstSeed = Number(process.env['SEED'] ?? 1);
const seeds = Number(process.env['MIRROR_SEEDS'] ?? 1);

for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
  void t.test(`every claim about three clusters is true after the random commands of seed ${seed}`, async (t) => {
    const model = await MirrorModel.start(seed);
    await model.runRandom(seed, 120).finally(() => model.stop());
    t.ok(model.checked.has('lag'), `checked ${JSON.stringify([...model.checked])}`);
  });
}
