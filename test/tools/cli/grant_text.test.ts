import t from 'tap';
import { grantsOf, formatGrant } from '../../../src/tools/cli/grant_text.js';
import { Keyspace } from '../../../src/gen/skerry/v1/meta.js';
import { assertThrows } from '../../support/assertions.js';

const keyspaces = [{ ...Keyspace.create(), keyspaceId: 4, name: 'orders' }];

t.test('a grant round-trips through text, and covers the locks of its prefix', async (t) => {
  const texts = ['cluster', 'metadata-read', 'read:*', 'write:orders', 'admin:orders:web/', 'read:orders:["web",7]'];
  for (const text of [...texts, 'read:orders:["web", 7n, 0x01]', 'read:orders:text("[a")']) {
    const grants = grantsOf(text, keyspaces);
    t.strictSame(
      grants.flatMap((grant) => formatGrant(grant, keyspaces) ?? []),
      [text],
    );
  }
  const [grant] = grantsOf('read:orders:a:b', keyspaces);
  t.equal(Buffer.from(grant?.prefix ?? []).toString(), 'a:b');
});

t.test('an invalid grant is rejected with a hint', async (t) => {
  const rejections: Readonly<Record<string, RegExp>> = {
    nonsense: /must begin with read, write, admin, cluster-read, cluster, recover, metadata-read, metadata$/,
    read: /read:orders, or read:\* for all$/,
    'cluster:orders': /cluster does not take a keyspace$/,
    'read:shop': /there is no such keyspace; create it with skerry keyspace create shop$/,
    'read:orders:[1': /a tuple prefix must be a JSON array$/,
  };
  for (const [text, message] of Object.entries(rejections))
    assertThrows(t, () => grantsOf(text, keyspaces), { message });
});
