import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { SkerryError } from '../../../src/client/index.js';
import { logged, Pair, startSites } from './support/mirror_rig.js';

const sites = await startSites(t);
const [source, standby] = sites;

t.test("the standby's revisions keep the order of the source's, although one shard is ahead", async (t) => {
  const pair = await Pair.create(t, sites);
  await pair.sync();
  const [from, to] = [await pair.connect(source), await pair.connect(standby)];
  let isAhead = false;
  // Stands for a leader whose clock is ahead, for the first write to the first shard.
  pair.start({}, ({ mirror }) => {
    const write = mirror.write.bind(mirror);
    mirror.write = (change, options) => {
      if (isAhead || change.mutations.length === 0) return write(change, options);
      isAhead = true;
      return write({ ...change, after: (standby.cluster.now() + 4_000) * 1000 }, options);
    };
  });
  const revisions: number[] = [];
  for (const key of ['a', 'z']) {
    await from.raw.set(key, 'v');
    await pair.caughtUp();
    revisions.push(must(await to.raw.getEntry(key), 'the mirrored entry').revision);
  }
  t.strictSame(
    revisions,
    revisions.toSorted((a, b) => a - b),
  );
});

t.test("a mirror outlasts the second in which it may not close the source's revision", async (t) => {
  const pair = await Pair.create(t, sites);
  let rejections = 1;
  const mirror = pair.start({}, ({ mirror }) => {
    const close = mirror.close.bind(mirror);
    const details = { reason: 'REVISION_TOO_LATE' };
    mirror.close = (revision, options) =>
      rejections-- > 0
        ? Promise.reject(new SkerryError('INVALID_ARGUMENT', 'too late', { details }))
        : close(revision, options);
  });
  t.match(await Promise.race([logged(mirror, /following/), mirror.ended]), /following/);
});
