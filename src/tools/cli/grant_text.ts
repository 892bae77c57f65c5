import type { KeyspaceInfo } from '../../client/index.js';
import { Permission, type Grant } from '../../gen/skerry/v1/access.js';
import { toEnumName } from '../../model/enum_names.js';
import { formatKey, isTupleText } from '../../model/text_form/keys.js';
import { KeyCodec, type KeyPart } from '../../client/kv/key_codec.js';
import { CommandError, exitCodes } from './command_errors.js';
import { parseKeyArgument } from './key_arguments.js';

/**
 * The text syntax of grants: `cluster`, `read:orders`, `write:orders:user/`, `write:orders:["user",7]`,
 * `admin:*`. A prefix is a string or a tuple, in the text form of keys.
 */
const everyKeyspace = '*';

export function grantsOf(text: string, keyspaces: readonly Pick<KeyspaceInfo, 'keyspaceId' | 'name'>[]): Grant[] {
  const [, name = '', keyspace, prefix] = /^([^:]*)(?::([^:]*)(?::(.*))?)?$/s.exec(text) ?? [];
  const permission = Object.entries(Permission).find(([, value]) => value > 0 && permissionName(value) === name)?.[1];
  if (permission === undefined) {
    const names = Object.values(Permission).filter((value) => value > 0);
    throw invalidGrant(text, `a grant must begin with ${names.map(permissionName).join(', ')}`);
  }
  const hasScope = permission <= Permission.ADMIN;
  if (hasScope !== (keyspace !== undefined)) {
    throw invalidGrant(
      text,
      hasScope ? `specify a keyspace: ${name}:orders, or ${name}:* for all` : `${name} does not take a keyspace`,
    );
  }
  const found = keyspaces.find((one) => one.name === keyspace);
  if (hasScope && keyspace !== everyKeyspace && found === undefined) {
    throw invalidGrant(text, `there is no such keyspace; create it with skerry keyspace create ${keyspace ?? ''}`);
  }
  const keyspaceId = found?.keyspaceId ?? 0;
  const prefixes =
    prefix === undefined || prefix === '' ? [Buffer.alloc(0)] : KeyCodec.grantPrefixes(parseGrantPrefix(prefix));
  return prefixes.map((one) => ({ permission, keyspaceId, prefix: one }));
}

/** Formats a grant. Returns null for the implicit grants that cover the locks of another grant's prefix. */
export function formatGrant(
  { permission, keyspaceId, prefix }: Grant,
  keyspaces: readonly Pick<KeyspaceInfo, 'keyspaceId' | 'name'>[],
): string | null {
  const name = permissionName(permission);
  if (permission > Permission.ADMIN) return name;
  const found = keyspaces.find((one) => one.keyspaceId === keyspaceId);
  const scope = `${name}:${keyspaceId === 0 ? everyKeyspace : (found?.name ?? `(${keyspaceId})`)}`;
  if (prefix.length === 0) return scope;
  const key = formatGrantPrefix(Buffer.from(prefix));
  return key === null ? null : `${scope}:${key}`;
}

function formatGrantPrefix(prefix: Buffer): string | null {
  let key;
  try {
    key = KeyCodec.decodeGrantPrefix(prefix);
  } catch {
    // Another client created this grant with a different key encoding.
    return formatKey(prefix);
  }
  if (key === null) return null;
  const isJsonPart = (part: KeyPart): boolean => ['string', 'boolean'].includes(typeof part) || Number.isFinite(part);
  // Scripts compare this text, so it stays compact where JSON can express the tuple.
  if (Array.isArray(key) && key.every(isJsonPart)) return JSON.stringify(key);
  return formatKey(KeyCodec.whole.encode(key));
}

function parseGrantPrefix(text: string): string | readonly KeyPart[] {
  // An empty tuple covers all tuples.
  if (/^\[\s*\]$/.test(text)) return [];
  if (text.startsWith('[') && !isTupleText(text)) throw invalidGrant(text, 'a tuple prefix must be a JSON array');
  const key = KeyCodec.whole.decode(parseKeyArgument(text));
  if (key instanceof Uint8Array) throw invalidGrant(text, 'a prefix must be a string or a tuple');
  return key;
}

function permissionName(permission: number): string {
  return toEnumName(Permission, permission);
}

function invalidGrant(text: string, why: string): CommandError {
  return new CommandError(exitCodes.usage, `${JSON.stringify(text)} is not a valid grant: ${why}`);
}
