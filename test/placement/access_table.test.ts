import t from 'tap';
import { Authenticator } from '../../src/access/authenticator.js';
import { hashToken } from '../../src/access/token.js';
import { anonymous } from '../../src/model/identity.js';
import type { AccessChange } from '../../src/gen/skerry/v1/access.js';
import { Permission } from '../../src/gen/skerry/v1/access.js';
import { accessBytesMax } from '../../placement/limits.js';
import { ClusterState } from '../../placement/state/cluster_state.js';
import { decodeCommand, encodeCommand } from '../../placement/state/command_codec.js';
import { changedRows, restoreRow } from '../../placement/state/rows.js';
import type { AccessAuthor } from '../../placement/state/state_records.js';
import { reasonOf } from './support/scripted_cluster.js';

type Change = NonNullable<AccessChange['change']>;

const anonymousAuthor: AccessAuthor = { user: '', tokenId: 0, isServer: false };
const byToken = (user: string, tokenId: number): AccessAuthor => ({ user, tokenId, isServer: false });
const user = (name: string, ...roles: string[]): Change => ({ $case: 'putUser', value: { name, roles, number: 0 } });
const token = (name: string, text: string, expiresAtMs = 0): Change => ({
  $case: 'putToken',
  value: { tokenId: 0, user: name, hash: hashToken(text), expiresAtMs, createdAtMs: 0 },
});
const required: Change = { $case: 'require', value: true };

/** Applies a change. Returns its result, or the reason why it was rejected. */
function change(state: ClusterState, content: Change, author = anonymousAuthor, wallMs = 1_000): string | number {
  const command = { kind: 'changeAccess', change: { change: content }, author, wallMs } as const;
  const outcome = state.apply(decodeCommand(encodeCommand(command)));
  return outcome.ok ? outcome.value : reasonOf(outcome.error);
}

const needsAdmin = 'failedPrecondition NEEDS_ADMIN';

t.test(
  'only a user who remains an administrator can require authentication or change the rules afterwards',
  async (t) => {
    const state = new ClusterState();
    t.equal(change(state, user('ada', 'admin')), 0);
    t.equal(change(state, token('ada', 'one', 5_000)), 1);
    t.equal(change(state, token('ada', 'two')), 2);
    t.equal(change(state, user('bob')), 0);
    t.equal(change(state, required), needsAdmin, 'it would lock out all users');
    t.equal(change(state, required, byToken('bob', 0)), needsAdmin);
    t.equal(change(state, required, byToken('ada', 1), 6_000), needsAdmin, 'the token has expired');
    t.notOk(state.access.rules.required);
    t.equal(change(state, required, byToken('ada', 1)), 0);
    t.equal(change(state, { $case: 'deleteToken', value: 1 }, byToken('ada', 1)), needsAdmin, 'its own');
    t.equal(change(state, user('ada'), byToken('ada', 2)), needsAdmin);
    t.equal(change(state, { $case: 'deleteUser', value: 'ada' }, byToken('ada', 2)), needsAdmin);
    t.equal(change(state, { $case: 'deleteToken', value: 1 }, byToken('ada', 2)), 0);
    t.equal(change(state, user('bob', 'admin'), byToken('ada', 2)), 0);
    t.equal(change(state, { $case: 'deleteUser', value: 'ada' }, byToken('bob', 0)), 0, 'another administrator may');
    t.strictSame(state.access.rules.tokens, [], 'the tokens of a deleted user are revoked');
  },
);

t.test('rejects invalid or inconsistent changes', async (t) => {
  const state = new ClusterState();
  const grant = { permission: Permission.READ, keyspaceId: 7, prefix: Buffer.alloc(0) };
  t.equal(change(state, user('ada', 'reader')), 'failedPrecondition ROLE_NOT_FOUND');
  t.equal(change(state, { $case: 'putRole', value: { name: 'admin', grants: [] } }), 'failedPrecondition ROLE_FIXED');
  t.equal(change(state, { $case: 'putRole', value: { name: 'a b', grants: [] } }), 'invalidArgument NAME');
  t.equal(change(state, { $case: 'putRole', value: { name: 'reader', grants: [grant] } }), 'keyspaceNotFound');
  const everywhere = { ...grant, keyspaceId: 0 };
  t.equal(change(state, { $case: 'putRole', value: { name: 'reader', grants: [everywhere] } }), 0);
  t.equal(change(state, user('ada', 'reader')), 0);
  t.equal(change(state, { $case: 'deleteRole', value: 'reader' }), 'failedPrecondition ROLE_IN_USE');
  t.equal(change(state, token('bob', 'x')), 'failedPrecondition USER_NOT_FOUND');
  const large = { name: 'large', grants: [{ ...everywhere, prefix: Buffer.alloc(accessBytesMax) }] };
  t.equal(change(state, { $case: 'putRole', value: large }), 'failedPrecondition ACCESS_FULL');
});

t.test('restores the rules from their row, and adding a token is idempotent', async (t) => {
  const state = new ClusterState();
  change(state, user('ada', 'admin'));
  t.equal(change(state, token('ada', 'one')), 1);
  t.equal(change(state, token('ada', 'one')), 1);
  const restored = new ClusterState();
  for (const { key, value } of changedRows(state, state.takeChanges()))
    if (value !== null) restoreRow(restored, key, value);
  t.strictSame(restored.access.rules, state.access.rules);
  const authenticator = new Authenticator();
  authenticator.setRules({ ...restored.access.rules, required: true });
  const admission = authenticator.authenticate({ identity: anonymous, tokenHash: hashToken('one') }, 0);
  t.ok(admission.permissions?.isAdmin);
});
