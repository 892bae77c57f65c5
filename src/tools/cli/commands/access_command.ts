import { type Command } from 'commander';
import { plural } from '../../../base/plural.js';
import { adminCommand, duration, noun, wholeNumber } from '../command_context.js';
import { grantsOf, formatGrant } from '../grant_text.js';
import { message, print, printLines, printRows } from '../output.js';

/** Reports a change, and the unreachable stores that will enforce it only after they reconnect. */
async function reportChange(
  change: Promise<{ readonly storesBehind: readonly number[] }>,
  done: string,
): Promise<void> {
  const { storesBehind } = await change;
  message(done);
  if (storesBehind.length === 0) return;
  const stores = `${storesBehind.length === 1 ? 'store' : 'stores'} ${storesBehind.join(', ')}`;
  message(`${stores} cannot be reached and will enforce the previous rules until reconnected`);
}

/** `skerry access` controls whether the cluster requires authentication. */
export function accessCommand(): Command {
  const status = adminCommand('status')
    .description('show whether authentication is required, and list the administrators')
    .run(async (admin) => {
      const { required, users } = await admin.accessRules();
      const administrators = users.filter(({ roles }) => roles.includes('admin')).map(({ name }) => name);
      const who = administrators.length === 0 ? 'none' : administrators.join(', ');
      const lines = [`access: ${required ? 'required' : 'not enforced'}`, `administrators: ${who}`];
      await printLines({ required, administrators }, lines);
    });
  const change = (name: string, value: boolean, description: string, done: string): Command =>
    adminCommand(name)
      .description(description)
      .run((admin) => reportChange(admin.changeAccess({ $case: 'require', value }), done));
  const about = 'enforce the grants without TLS, or before an upgrade has done so; only an administrator can';
  const require = change('require', true, about, 'access is required');
  const open = change(
    'open',
    false,
    'stop requiring authentication in a cluster without TLS; users and roles are kept',
    'authentication is no longer required',
  );
  return noun('access', 'enable or disable authentication', [status, require, open]);
}

/** `skerry role` manages named sets of grants. */
export function roleCommand(): Command {
  const list = adminCommand('list')
    .description('list roles')
    .run(async (admin) => {
      const [{ roles }, keyspaces] = await Promise.all([admin.accessRules(), admin.listKeyspaces()]);
      const rows = roles.map(({ name, grants }) => ({
        name,
        grants: grants.flatMap((grant) => formatGrant(grant, keyspaces) ?? []),
      }));
      await printRows(rows, [
        { title: 'ROLE', value: (role) => role.name },
        { title: 'GRANTS', value: (role) => role.grants.join(' ') },
      ]);
    });
  const set = adminCommand('set')
    .description('create a role, or replace its grants')
    .argument('<role>')
    .argument('[grants...]', 'cluster, read:orders, write:orders:user/, write:orders:["user"], admin:*, ...')
    .run(async (admin, name: string, texts: string[]) => {
      const keyspaces = await admin.listKeyspaces();
      const grants = texts.flatMap((text) => grantsOf(text, keyspaces));
      const change = admin.changeAccess({ $case: 'putRole', value: { name, grants } });
      await reportChange(change, `role ${name} has ${plural(texts.length, 'grant')}`);
    });
  const remove = adminCommand('delete')
    .description('delete a role that no user has')
    .argument('<role>')
    .run((admin, name: string) =>
      reportChange(admin.changeAccess({ $case: 'deleteRole', value: name }), `role ${name} is deleted`),
    );
  return noun('role', 'manage roles and their permissions; the admin role has all permissions', [list, set, remove]);
}

/** `skerry user`. */
export function userCommand(): Command {
  const list = adminCommand('list')
    .description('list users')
    .run(async (admin) => {
      const { users, tokens } = await admin.accessRules();
      const rows = users.map(({ name, roles }) => ({
        name,
        roles,
        tokens: tokens.filter(({ user }) => user === name).length,
      }));
      await printRows(rows, [
        { title: 'USER', value: (user) => user.name },
        { title: 'ROLES', value: (user) => user.roles.join(' ') },
        { title: 'TOKENS', value: (user) => user.tokens },
      ]);
    });
  const set = adminCommand('set')
    .description('create a user, or replace its roles; a client certificate with this name authenticates as the user')
    .argument('<user>')
    .argument('[roles...]')
    .run(async (admin, name: string, roles: string[]) => {
      const has = roles.length === 0 ? 'no roles' : `the ${roles.length === 1 ? 'role' : 'roles'} ${roles.join(', ')}`;
      await reportChange(admin.setUser(name, roles), `user ${name} has ${has}`);
    });
  const remove = adminCommand('delete')
    .description('delete a user and revoke its tokens')
    .argument('<user>')
    .run((admin, name: string) =>
      reportChange(admin.changeAccess({ $case: 'deleteUser', value: name }), `user ${name} is deleted`),
    );
  return noun('user', 'manage users', [list, set, remove]);
}

/** `skerry token` manages the tokens with which programs authenticate. */
export function tokenCommand(): Command {
  const create = adminCommand('create')
    .description('create a token for a user and print it; it is never shown again')
    .argument('<user>')
    .option('--expires-in <time>', 'for example 90d; default: never', duration)
    .run(async (admin, user: string, flags: { expiresIn?: number }) => {
      const { expiresIn } = flags;
      const expiresAt = expiresIn === undefined ? undefined : new Date(admin.clusterTimeMs() + expiresIn);
      const { tokenId, token } = await admin.createToken(user, expiresAt);
      await print({ tokenId, user, token, expiresAt: expiresAt?.toISOString() ?? null }, `${token}\n`);
      message(`token ${tokenId} of ${user}; give it to clients as SKERRY_TOKEN`);
    });
  const list = adminCommand('list')
    .description('list tokens, without their secrets')
    .run(async (admin) => {
      const { tokens } = await admin.accessRules();
      const formatDate = (ms: number): string | null => (ms === 0 ? null : new Date(ms).toISOString());
      const rows = tokens.map(({ tokenId, user, createdAtMs, expiresAtMs }) => ({
        tokenId,
        user,
        createdAt: formatDate(createdAtMs),
        expiresAt: formatDate(expiresAtMs),
      }));
      await printRows(rows, [
        { title: 'TOKEN', value: (token) => token.tokenId },
        { title: 'USER', value: (token) => token.user },
        { title: 'CREATED', value: (token) => token.createdAt ?? '-' },
        { title: 'EXPIRES', value: (token) => token.expiresAt ?? 'never' },
      ]);
    });
  const revoke = adminCommand('revoke')
    .description('revoke a token, including on open connections')
    .argument('<token>', 'its number', wholeNumber(1))
    .run((admin, tokenId: number) =>
      reportChange(admin.changeAccess({ $case: 'deleteToken', value: tokenId }), `token ${tokenId} is revoked`),
    );
  return noun('token', 'manage access tokens', [create, list, revoke]);
}
