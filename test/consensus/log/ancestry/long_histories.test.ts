import t from 'tap';
import { runHistory, type Subject } from './long_histories.js';
import { currentBuild } from './model_server.js';

const firstSeed = Number(process.env['SEED'] ?? 1);
const seeds = Number(process.env['SEED_COUNT'] ?? 6);

for (const subject of ['store', 'member'] satisfies Subject[]) {
  await t.test(`after hundreds of starts, the copy of a ${subject} is refused, and the original is not`, async (t) => {
    const tally = { forgetfulCopies: 0, forgetfulOriginals: 0, takeovers: 0 };
    for (let seed = firstSeed; seed < firstSeed + seeds; seed++) await runHistory(subject, [currentBuild], seed, tally);
    t.comment(JSON.stringify(tally));
    t.ok(tally.forgetfulCopies > 0 && tally.forgetfulOriginals > 0, 'both have forgotten the runs of a witness');
    t.ok(tally.takeovers > 0, 'an original has replaced a copy after a crash loop');
  });
}
