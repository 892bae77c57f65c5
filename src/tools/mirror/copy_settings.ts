import { adminRole, hasExpired } from '../../access/authenticator.js';
import { type AdminClient, SkerryError, type KeyspaceInfo } from '../../client/index.js';
import { type AccessChange, type AccessRules, type Grant, Permission } from '../../gen/skerry/v1/access.js';
import { atSource } from './source.js';

/**
 * Compares the users, roles and limits of a source keyspace with those of its standby.
 *
 * Copying removes no access, and grants no user more than the source does. Two clusters can use one name for
 * different people, so a role or user that has more at the standby is left to the administrator.
 */

export interface SettingsSide {
  readonly admin: AdminClient;
  readonly name: string;
}

/** Something that applications have at the source, and would miss at the standby. */
export interface Difference {
  readonly problem: string;
  /** Removes the difference. It is absent if an administrator must decide. */
  readonly copy?: () => Promise<unknown>;
}

interface Side extends SettingsSide {
  readonly rules: AccessRules;
  readonly keyspace: KeyspaceInfo;
  readonly keyspaces: readonly KeyspaceInfo[];
}

/** The differences are in the order in which they must be copied. @throws SkerryError */
export async function compareSettings(
  sourceSide: SettingsSide,
  standbySide: SettingsSide,
  wallMs: number,
): Promise<Difference[]> {
  const [source, standby] = [await atSource(readSide(sourceSide)), await readSide(standbySide)];
  return [...compareAccess(source, standby, wallMs), ...compareLimits(source, standby)];
}

async function readSide(side: SettingsSide): Promise<Side> {
  const rules = await side.admin.accessRules({ tokenHashes: true });
  const keyspaces = await side.admin.listKeyspaces();
  const keyspace = keyspaces.find(({ name }) => name === side.name);
  if (keyspace === undefined) throw new SkerryError('KEYSPACE_NOT_FOUND', `there is no keyspace ${side.name}`);
  return { ...side, rules, keyspace, keyspaces };
}

function* compareLimits({ keyspace: { limits } }: Side, { admin, name, keyspace }: Side): Generator<Difference> {
  for (const [field, title] of [
    ['storageBytes', 'storage quota in bytes'],
    ['requestsPerSecond', 'limit of requests per second'],
  ] as const) {
    const [wanted, found] = [limits?.[field] ?? 0, keyspace.limits?.[field] ?? 0];
    if (wanted === found) continue;
    const problem = `the ${title} is ${wanted || 'none'} at the source, and ${found || 'none'} here`;
    yield { problem, copy: () => admin.setKeyspaceLimits(name, { [field]: wanted }) };
  }
}

function* compareAccess(source: Side, standby: Side, wallMs: number): Generator<Difference> {
  const change = (value: NonNullable<AccessChange['change']>) => () => standby.admin.changeAccess(value);
  const grantsIn = ({ rules }: Side, role: string): Grant[] =>
    rules.roles.find(({ name }) => name === role)?.grants ?? [];
  const exceedsSource = (role: string): boolean =>
    role === adminRole ||
    grantsIn(standby, role).some((grant) => !isGranted(grantsIn(source, role), toSourceGrant(grant, standby, source)));
  const roles = new Set<string>();
  for (const { name, grants } of source.rules.roles) {
    // A grant on all keyspaces is narrowed, because the standby's cluster may have others.
    const wanted = grants
      .filter((grant) => isScoped(grant) && [0, source.keyspace.keyspaceId].includes(grant.keyspaceId))
      .map((grant) => ({ ...grant, keyspaceId: standby.keyspace.keyspaceId }));
    if (wanted.length === 0) continue;
    roles.add(name);
    const found = grantsIn(standby, name);
    const missing = wanted.filter((grant) => !isGranted(found, grant));
    const problem = `role ${name} lacks its grants on the keyspace`;
    if (missing.length > 0 && exceedsSource(name)) yield { problem: `${problem}, and has others here` };
    else if (missing.length > 0)
      yield { problem, copy: change({ $case: 'putRole', value: { name, grants: [...found, ...missing] } }) };
    if (grants.some((grant) => !isScoped(grant) && !isGranted(found, grant)))
      yield { problem: `role ${name} lacks grants that are not limited to a keyspace` };
  }
  for (const { name, roles: all } of source.rules.users) {
    const found = standby.rules.users.find((user) => user.name === name)?.roles;
    if (all.includes(adminRole) && found?.includes(adminRole) !== true)
      yield { problem: `user ${name} is an administrator only at the source` };
    const wanted = all.filter((role) => roles.has(role));
    if (wanted.length === 0) continue;
    const missing = wanted.filter((role) => found?.includes(role) !== true);
    const tokens = source.rules.tokens.filter(
      (token) =>
        token.user === name &&
        !hasExpired(token, wallMs) &&
        !standby.rules.tokens.some(({ user, hash }) => user === name && Buffer.compare(hash, token.hash) === 0),
    );
    if (missing.length + tokens.length === 0) continue;
    const resulting = [...(found ?? []), ...missing];
    if (resulting.some((role) => !all.includes(role) || exceedsSource(role))) {
      yield { problem: `user ${name} lacks roles or tokens, but would have more access here than at the source` };
      continue;
    }
    if (missing.length > 0) {
      const problem = found === undefined ? `user ${name} is missing` : `user ${name} lacks role ${missing.join(', ')}`;
      yield { problem, copy: change({ $case: 'putUser', value: { name, roles: resulting, number: 0 } }) };
    }
    for (const token of tokens) {
      const copy = change({ $case: 'putToken', value: { ...token, tokenId: 0 } });
      yield { problem: `token ${token.tokenId} of user ${name} is missing`, copy };
    }
  }
  if (source.rules.required !== standby.rules.required)
    yield { problem: `only ${source.rules.required ? "the source's" : 'this'} cluster requires authentication` };
}

function isScoped({ permission }: Grant): boolean {
  return permission <= Permission.ADMIN;
}

/** Other keyspaces are matched by name. One that the source lacks gets an id that only `*` covers. */
function toSourceGrant(grant: Grant, standby: Side, source: Side): Grant {
  if (grant.keyspaceId === 0) return grant;
  if (grant.keyspaceId === standby.keyspace.keyspaceId) return { ...grant, keyspaceId: source.keyspace.keyspaceId };
  const name = standby.keyspaces.find(({ keyspaceId }) => keyspaceId === grant.keyspaceId)?.name;
  return { ...grant, keyspaceId: source.keyspaces.find((keyspace) => keyspace.name === name)?.keyspaceId ?? -1 };
}

function isGranted(grants: readonly Grant[], wanted: Grant): boolean {
  return grants.some(
    ({ permission, keyspaceId, prefix }) =>
      permission === wanted.permission &&
      (keyspaceId === 0 || keyspaceId === wanted.keyspaceId) &&
      Buffer.compare(prefix, wanted.prefix.subarray(0, prefix.length)) === 0,
  );
}
