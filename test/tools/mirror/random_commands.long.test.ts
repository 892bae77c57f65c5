import t from 'tap';
import { isSeedChosen, listSeeds } from '../../support/seeds.js';
import { MirrorModel } from './support/mirror_model.js';

for (const seed of listSeeds(isSeedChosen ? 5 : 1)) {
  void t.test(`every claim about three clusters is true after the random commands of seed ${seed}`, async (t) => {
    const model = await MirrorModel.start(seed);
    await model.runRandom(seed, 120).finally(() => model.stop());
    t.ok(model.checked.has('lag'), `checked ${JSON.stringify([...model.checked])}`);
  });
}
