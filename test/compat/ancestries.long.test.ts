import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import t from 'tap';
import { runHistory, type Subject } from '../consensus/log/ancestry/long_histories.js';
import { type Build, currentBuild } from '../consensus/log/ancestry/model_server.js';
import { buildRelease, requiresRelease } from './support/releases.js';

const release = '50163e2a';
const firstSeed = Number(process.env['SEED'] ?? 1);
const seeds = Number(process.env['SEED_COUNT'] ?? 60);

async function loadBuild(): Promise<Build> {
  const root = await buildRelease(release);
  const load = (path: string) => import(pathToFileURL(join(root, 'dist/src', path)).href) as Promise<Build>;
  const { AncestryTracker } = await load('consensus/log/ancestry/ancestry_tracker.js');
  const { Lineage } = await load('gen/skerry/v1/meta.js');
  return { AncestryTracker, Lineage, hasAnchors: false };
}

for (const subject of ['store', 'member'] satisfies Subject[]) {
  const name = `upgrades and rollbacks refuse no healthy ${subject}, and hide no copy that runs only this release`;
  await t.test(name, requiresRelease(release), async (t) => {
    const builds = [currentBuild, await loadBuild()];
    const tally = { forgetfulCopies: 0, forgetfulOriginals: 0, takeovers: 0 };
    for (let seed = firstSeed; seed < firstSeed + seeds; seed++) await runHistory(subject, builds, seed, tally);
    t.comment(JSON.stringify(tally));
    t.ok(tally.forgetfulCopies > 0 && tally.forgetfulOriginals > 0, 'both have forgotten the runs of a witness');
  });
}
