import t from 'tap';
import type { Kv } from '../../../src/client/index.js';
import { revisionText } from '../../../src/net/wire/row_codec.js';
import { MirrorRole } from '../../../src/gen/skerry/v1/mirror.js';
import { KeyspaceClaim } from '../../../src/tools/mirror/claim.js';
import { hasChanges } from '../../../src/tools/mirror/lineage.js';
import { forcePromotion, switchOver } from '../../../src/tools/mirror/promote.js';
import { MirrorSource } from '../../../src/tools/mirror/source.js';
import { inspect } from '../../../src/tools/mirror/standby.js';
import { describe, take } from '../../client/core/history/support.js';
import { assertMatch } from '../../support/assertions.js';
import { Pair, retainMs, startSites } from './support/mirror_rig.js';

const sites = await startSites(t);
const [source, standby] = sites;

async function readChangesAfter(kv: Kv, after: number, count: number): Promise<string[]> {
  const feed = kv.changes({}, { after: revisionText(after) });
  const { changes } = await take(feed, count);
  await feed.return?.();
  return changes.map(describe);
}

t.test('the feed of a standby delivers an expiry while its mirror is stopped', async (t) => {
  const pair = await Pair.create(t, sites);
  await (await pair.connect(source)).set('brief', 1, { expireIn: 30_000 });
  await pair.sync();
  const copy = await pair.connect(standby);
  await copy.raw.history.setRetention(retainMs);
  const after = await copy.raw.history.closeRevision();
  await pair.advance(35_000);
  t.strictSame(await readChangesAfter(copy, after, 1), ['-brief']);
  assertMatch(t, await switchOver(pair.options()), { isLossless: true }, 'its own changes are no fork');
  await pair.reversed.sync();
  t.strictSame(await pair.entries(source), []);
});

t.test('a frozen source logs an expiry only once it is writable again', async (t) => {
  const pair = await Pair.create(t, sites);
  const kv = await pair.connect(source);
  const revision = await kv.raw.set('brief', '1', { expireInMs: 30_000 });
  await pair.with(source, async (client) => {
    const claim = await KeyspaceClaim.take(client, await inspect(client));
    await claim.publish({ role: MirrorRole.FROZEN, peer: client.mirror.toPeer() });
    await claim.release();
    claim.end();
  });
  await pair.advance(35_000);
  const frozen = await MirrorSource.open(pair.options());
  t.teardown(() => frozen.close());
  const log = await frozen.openLog();
  t.notOk(await hasChanges(log, revision, await kv.raw.history.closeRevision()));
  assertMatch(t, await forcePromotion(pair.reversed.options()), { outcome: 'cancelled' });
  t.strictSame(await readChangesAfter(kv, revision, 1), ['-brief']);
});
