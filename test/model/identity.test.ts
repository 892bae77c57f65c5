import t from 'tap';
import { anonymous, parseIdentity, identityUri, type Identity } from '../../src/model/identity.js';

t.test('reads an identity from the alternative names of a certificate', async (t) => {
  const named: Exclude<Identity, { kind: 'anonymous' }>[] = [
    { kind: 'server', role: 'store' },
    { kind: 'server', role: 'placement' },
    { kind: 'user', name: 'ada.lovelace@example.org' },
  ];
  for (const identity of named) {
    const names = `DNS:a.example, URI:${identityUri(identity)}, IP Address:127.0.0.1`;
    t.strictSame(parseIdentity(names), identity, names);
  }
});

t.test('a certificate with no identity or several is anonymous', async (t) => {
  const others = [
    undefined,
    '',
    'DNS:store',
    'URI:https://skerry/store',
    'URI:skerry://stores',
    'URI:skerry://user/',
    'URI:skerry://user/a/b',
    'URI:skerry://store, URI:skerry://placement',
    'URI:skerry://user/ada, URI:skerry://store',
    // One name, which Node quotes because of its comma.
    'DNS:"a, URI:skerry://store, b"',
  ];
  for (const names of others) t.equal(parseIdentity(names), anonymous, String(names));
});
