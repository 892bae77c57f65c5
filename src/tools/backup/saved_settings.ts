import { adminRole, firstAdmin } from '../../access/authenticator.js';
import { archiveReportPrefix, backupReportPrefix, restoreMarkerPrefix } from '../../model/backup_report.js';
import { versionHoldKey } from '../../model/cluster_version.js';
import { mirrorReportPrefix } from '../../model/mirror_report.js';
import { forEachBounded } from '../../client/core/bounded.js';
import { type AdminClient, type MetaClient, SkerryError } from '../../client/index.js';
import { AccessRules, type Grant, type User } from '../../gen/skerry/v1/access.js';
import { packChunk, type SavedEntry } from './chunk.js';
import type { SavedAccess } from './manifest.js';

/**
 * Saves users, roles and tokens. Only token hashes are saved, which can verify a token but cannot be used as
 * one.
 */
export async function saveAccess(admin: Pick<AdminClient, 'accessRules' | 'listKeyspaces'>): Promise<SavedAccess> {
  const rules = AccessRules.encode(await admin.accessRules({ tokenHashes: true })).finish();
  const names = (await admin.listKeyspaces()).map(({ keyspaceId, name }) => [String(keyspaceId), name] as const);
  return { rules: Buffer.from(rules).toString('base64'), keyspaces: Object.fromEntries(names) };
}

/**
 * Restores the roles and users that this cluster lacks, with their tokens. Grants are matched by keyspace
 * name, because ids differ between clusters.
 */
export async function restoreAccess(
  admin: Pick<AdminClient, 'accessRules' | 'listKeyspaces' | 'changeAccess'>,
  access: SavedAccess,
) {
  const saved = AccessRules.decode(Buffer.from(access.rules, 'base64'));
  const existing = await admin.accessRules();
  const targetIds = new Map((await admin.listKeyspaces()).map(({ name, keyspaceId }) => [name, keyspaceId]));
  // The keyspaces that this cluster lacks. Grants on them are skipped.
  const missing = new Set<string>();
  const toTargetGrants = (grant: Grant): Grant[] => {
    if (grant.keyspaceId === 0) return [grant];
    const name = access.keyspaces[grant.keyspaceId] ?? `(${grant.keyspaceId})`;
    const keyspaceId = targetIds.get(name);
    if (keyspaceId === undefined) missing.add(name);
    return keyspaceId === undefined ? [] : [{ ...grant, keyspaceId }];
  };
  const isNew = (all: readonly { readonly name: string }[], name: string): boolean =>
    !all.some((one) => one.name === name);
  const roles = saved.roles.filter(({ name }) => isNew(existing.roles, name));
  const users = saved.users.filter(({ name }) => isNew(existing.users, name));
  const isFirstAdmin = ({ name, roles }: User): boolean => name === firstAdmin && roles.includes(adminRole);
  // A new cluster with TLS already has this user, who is not yet another person.
  const isUnused = existing.users.some(isFirstAdmin) && !existing.tokens.some(({ user }) => user === firstAdmin);
  if (isUnused) users.push(...saved.users.filter(isFirstAdmin));
  const tokens = saved.tokens.filter(({ user }) => users.some(({ name }) => name === user));
  for (const { name, grants } of roles) {
    await admin.changeAccess({ $case: 'putRole', value: { name, grants: grants.flatMap(toTargetGrants) } });
  }
  for (const user of users) {
    await admin.changeAccess({ $case: 'putUser', value: { ...user, number: 0 } });
    for (const token of tokens.filter((one) => one.user === user.name)) {
      await admin.changeAccess({ $case: 'putToken', value: { ...token, tokenId: 0 } });
    }
  }
  // Existing roles and users are left unchanged, and those users' tokens are not restored.
  const kept = [
    ...saved.roles.filter((role) => !roles.includes(role)).map(({ name }) => `role ${name}`),
    ...saved.users.filter((user) => !users.includes(user)).map(({ name }) => `user ${name}`),
  ];
  // The original cluster required authentication, but this one does not.
  const isOpen = saved.required && !existing.required;
  return { users: users.length, tokens: tokens.length, kept, missing: [...missing], isOpen };
}

/** The number of entries that are written concurrently. */
const writesAtOnce = 16;

/**
 * Saves the metadata table as one chunk whose rows are the raw values. Keys specific to this cluster are
 * skipped.
 */
export async function saveMetadata(meta: Pick<MetaClient, 'list'>) {
  const entries: SavedEntry[] = [];
  for await (const { key, value } of meta.list()) {
    const isReport = [backupReportPrefix, archiveReportPrefix, restoreMarkerPrefix, mirrorReportPrefix].some((prefix) =>
      key.startsWith(prefix),
    );
    if (!isReport && key !== versionHoldKey) entries.push({ key: Buffer.from(key), row: value });
  }
  return packChunk(entries);
}

/** Restores the missing entries. Returns their number, and the existing keys that were left unchanged. */
export async function restoreMetadata(meta: Pick<MetaClient, 'set'>, entries: readonly SavedEntry[]) {
  const kept: string[] = [];
  await forEachBounded(entries, writesAtOnce, async ({ key, row }) => {
    try {
      await meta.set(key.toString(), row, { ifVersion: 0 });
    } catch (error) {
      if (!(error instanceof SkerryError) || error.details['reason'] !== 'VERSION_NOT_MATCH') throw error;
      kept.push(key.toString());
    }
  });
  return { entries: entries.length - kept.length, kept: kept.sort() };
}
