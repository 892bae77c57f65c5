import { createHash } from 'node:crypto';
import { backupReportPrefix } from '../base/backup_report.js';
import { versionHoldKey } from '../base/cluster_version.js';
import { forEachBounded } from '../client/bounded.js';
import { type AdminClient, type MetaClient, SkerryError } from '../client/index.js';
import { AccessRules, type Grant } from '../gen/skerry/v1/access.js';
import { packEntries, type SavedEntry } from './chunk.js';
import type { Chunk, SavedAccess } from './manifest.js';

/** Users, roles and tokens for a backup. Of a token it has the hash: enough to know it, not to use it. */
export async function saveAccess(admin: Pick<AdminClient, 'accessRules' | 'listKeyspaces'>): Promise<SavedAccess> {
  const rules = AccessRules.encode(await admin.accessRules({ tokenHashes: true })).finish();
  const names = (await admin.listKeyspaces()).map(({ keyspaceId, name }) => [String(keyspaceId), name] as const);
  return { rules: Buffer.from(rules).toString('base64'), keyspaces: Object.fromEntries(names) };
}

/** Brings back what is not here. Grants go by the keyspaces' names: their ids differ between clusters. */
export async function restoreAccess(
  admin: Pick<AdminClient, 'accessRules' | 'listKeyspaces' | 'changeAccess'>,
  access: SavedAccess,
) {
  const saved = AccessRules.decode(Buffer.from(access.rules, 'base64'));
  const here = await admin.accessRules();
  const idsHere = new Map((await admin.listKeyspaces()).map(({ name, keyspaceId }) => [name, keyspaceId]));
  // Keyspaces that do not exist here: grants for them are left out.
  const missing = new Set<string>();
  const grantHere = (grant: Grant): Grant[] => {
    if (grant.keyspaceId === 0) return [grant];
    const name = access.keyspaces[grant.keyspaceId] ?? `(${grant.keyspaceId})`;
    const keyspaceId = idsHere.get(name);
    if (keyspaceId === undefined) missing.add(name);
    return keyspaceId === undefined ? [] : [{ ...grant, keyspaceId }];
  };
  const isNew = (all: readonly { readonly name: string }[], name: string): boolean =>
    !all.some((one) => one.name === name);
  const roles = saved.roles.filter(({ name }) => isNew(here.roles, name));
  const users = saved.users.filter(({ name }) => isNew(here.users, name));
  const tokens = saved.tokens.filter(({ user }) => users.some(({ name }) => name === user));
  for (const { name, grants } of roles) {
    await admin.changeAccess({ $case: 'putRole', value: { name, grants: grants.flatMap(grantHere) } });
  }
  for (const user of users) {
    await admin.changeAccess({ $case: 'putUser', value: { ...user, number: 0 } });
    for (const token of tokens.filter((one) => one.user === user.name)) {
      await admin.changeAccess({ $case: 'putToken', value: { ...token, tokenId: 0 } });
    }
  }
  // What exists here stays as it is, and such users get no tokens.
  const kept = [
    ...saved.roles.filter((role) => !roles.includes(role)).map(({ name }) => `role ${name}`),
    ...saved.users.filter((user) => !users.includes(user)).map(({ name }) => `user ${name}`),
  ];
  // Access was required there and is not here.
  const isOpen = saved.required && !here.required;
  return { users: users.length, tokens: tokens.length, kept, missing: [...missing], isOpen };
}

/** Entries that are written at a time. */
const writesAtOnce = 16;

/** The metadata table as one chunk, whose rows are the values; without the keys about this cluster itself. */
export async function saveMetadata(meta: Pick<MetaClient, 'list'>) {
  const entries: SavedEntry[] = [];
  for await (const { key, value } of meta.list()) {
    if (!key.startsWith(backupReportPrefix) && key !== versionHoldKey)
      entries.push({ key: Buffer.from(key), row: value });
  }
  const content = packEntries(entries);
  const sha256 = createHash('sha256').update(content).digest('hex');
  const chunk: Chunk = { start: '', sha256, entries: entries.length, bytes: content.length };
  return { chunk, content };
}

/** Returns how many entries are back, and the keys that have one here: those stay as they are. */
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
