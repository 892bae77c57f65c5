import { must } from '../base/assert.js';
import { endOfPrefix, hasPrefix } from '../model/encoded_key.js';
import { firstIndex } from '../base/first_index.js';
import { Permission, type Grant, type SessionEra, type User } from '../gen/skerry/v1/access.js';
import type { SessionUser } from './session_owner.js';

/**
 * The permissions of one user. They are compiled once from the grants of the user's roles and checked on
 * every operation. With a grant on a whole keyspace, a check costs one map lookup and one comparison.
 */
export class Permissions {
  /** The user name, for errors and the audit log. */
  readonly user: string;
  /** The number from which the owner tag in the user's session ids is derived (session_owner.ts). */
  readonly userNumber: number;
  readonly sessionEras: readonly SessionEra[];
  readonly classifyOldSession: SessionUser['classifyOldSession'];
  /** True if the user has the `admin` role, which allows everything. */
  readonly isAdmin: boolean;
  readonly #clusterPermissions = new Set<Permission>();
  readonly #defaultPermissions: KeyspacePermissions;
  readonly #byKeyspace = new Map<number, KeyspacePermissions>();

  constructor(
    { name, number }: Pick<User, 'name' | 'number'>,
    grants: readonly Grant[],
    isAdmin = false,
    { sessionEras = [], classifyOldSession = () => 'foreign' }: Partial<SessionUser> = {},
  ) {
    this.user = name;
    this.userNumber = number;
    this.sessionEras = sessionEras;
    this.classifyOldSession = classifyOldSession;
    this.isAdmin = isAdmin;
    for (const { permission } of grants) {
      this.#clusterPermissions.add(permission);
      const weaker = impliedPermissions.get(permission);
      if (weaker !== undefined) this.#clusterPermissions.add(weaker);
    }
    const globalGrants = grants.filter(({ keyspaceId }) => keyspaceId === 0);
    this.#defaultPermissions = new KeyspacePermissions(isAdmin ? [adminGrant] : globalGrants);
    for (const id of new Set(grants.map(({ keyspaceId }) => keyspaceId))) {
      if (id === 0 || isAdmin) continue;
      const keyspaceGrants = grants.filter(({ keyspaceId }) => keyspaceId === id);
      this.#byKeyspace.set(id, new KeyspacePermissions([...globalGrants, ...keyspaceGrants]));
    }
  }

  /** Checks a permission that is not tied to a keyspace. */
  has(permission: Permission): boolean {
    return this.isAdmin || this.#clusterPermissions.has(permission);
  }

  forKeyspace(keyspaceId: number): KeyspacePermissions {
    return this.#byKeyspace.get(keyspaceId) ?? this.#defaultPermissions;
  }
}

const impliedPermissions: ReadonlyMap<Permission, Permission> = new Map<Permission, Permission>([
  [Permission.CLUSTER, Permission.CLUSTER_READ],
  [Permission.METADATA, Permission.METADATA_READ],
]);
const adminGrant: Grant = { permission: Permission.ADMIN, keyspaceId: 0, prefix: Buffer.alloc(0) };

/** The permissions of a user in one keyspace. */
export class KeyspacePermissions {
  readonly read: KeyCoverage;
  readonly write: KeyCoverage;
  /** True if the user may reconfigure and drop the keyspace. */
  readonly admin: boolean;

  constructor(grants: readonly Grant[]) {
    const prefixes = (permission: Permission): Buffer[] =>
      grants
        .filter((grant) => grant.permission === permission || grant.permission === Permission.ADMIN)
        .map(({ prefix }) => Buffer.from(prefix));
    this.read = new KeyCoverage(prefixes(Permission.READ));
    this.write = new KeyCoverage(prefixes(Permission.WRITE));
    this.admin = grants.some(({ permission, prefix }) => permission === Permission.ADMIN && prefix.length === 0);
  }

  /** True if the user may read or write at least one key in the keyspace. */
  get hasAnyAccess(): boolean {
    return !this.read.isEmpty || !this.write.isEmpty;
  }
}

/** The set of user keys that a permission covers: either all keys, or the keys with certain prefixes. */
export class KeyCoverage {
  readonly isAll: boolean;
  /** The prefixes in sorted order. None is a prefix of another. */
  readonly #prefixes: readonly Buffer[];

  constructor(prefixes: readonly Buffer[]) {
    this.isAll = prefixes.some(({ length }) => length === 0);
    const minimal: Buffer[] = [];
    for (const prefix of [...prefixes].sort((a, b) => a.compare(b))) {
      const last = minimal.at(-1);
      if (last === undefined || !hasPrefix(prefix, last)) minimal.push(prefix);
    }
    this.#prefixes = this.isAll ? [] : minimal;
  }

  get isEmpty(): boolean {
    return !this.isAll && this.#prefixes.length === 0;
  }

  /** Returns whether the key is covered. If it is, so are all keys that start with it. */
  has(userKey: Buffer): boolean {
    return this.isAll || this.#findCoveringPrefix(userKey) !== null;
  }

  /** Returns whether a single prefix covers all of [start, end). An empty `end` means unbounded. */
  hasRange(start: Buffer, end: Buffer): boolean {
    if (this.isAll) return true;
    const prefix = this.#findCoveringPrefix(start);
    if (prefix === null) return false;
    const prefixEnd = endOfPrefix(prefix);
    return prefixEnd.length === 0 || (end.length > 0 && end.compare(prefixEnd) <= 0);
  }

  /** Returns the prefix that covers a key. The only candidate is the greatest prefix at or before the key. */
  #findCoveringPrefix(key: Buffer): Buffer | null {
    const after = firstIndex(this.#prefixes.length, (at) => must(this.#prefixes[at], 'a prefix').compare(key) > 0);
    const candidate = this.#prefixes[after - 1];
    return candidate !== undefined && hasPrefix(key, candidate) ? candidate : null;
  }
}
