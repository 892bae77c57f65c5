import { SkerryError } from '../../errors.js';
import { schemaIssueLimits as limits } from '../../limits.js';

type PathSegment = PropertyKey | { readonly key: PropertyKey };

export interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly PathSegment[] | undefined;
}

const ellipsis = '...';

/**
 * Copies only the fields that Standard Schema defines. A library may add the rejected input and the objects
 * around it, and the secrets in those would end up in the application's log.
 */
export function createSchemaError(code: 'INVALID_ARGUMENT' | 'UNREADABLE', all: readonly SchemaIssue[]): SkerryError {
  const issues = takeFirst(all, limits.issues).map(copyIssue);
  const lines = issues.map(describeIssue);
  if (all.length > issues.length) lines.push(`and ${all.length - issues.length} more`);
  const message = `the value does not match the schema: ${lines.join('; ')}`;
  return new SkerryError(code, message, { details: { field: 'value', reason: 'SCHEMA', issues } });
}

/** slice() would keep the class of a library's own array, and with it any fields of that class. */
function takeFirst<T>(items: readonly T[], count: number): T[] {
  return [...items].slice(0, count);
}

function copyIssue(issue: SchemaIssue): SchemaIssue {
  const message = shorten(issue.message, limits.messageLength);
  if (issue.path === undefined) return { message };
  const path = takeFirst(issue.path, limits.pathDepth).map((segment): PathSegment =>
    typeof segment === 'object' ? { key: copyKey(segment.key) } : copyKey(segment),
  );
  if (issue.path.length > path.length) path.push(ellipsis);
  return { message, path };
}

/** Despite its type, the key of an entry of a Map or a Set can be any part of the value. */
function copyKey(key: unknown): PropertyKey {
  if (typeof key === 'string') return shorten(key, limits.keyLength);
  return typeof key === 'number' || typeof key === 'symbol' ? key : '?';
}

function shorten(text: string, length: number): string {
  return text.length > length ? text.slice(0, length) + ellipsis : text;
}

function describeIssue({ message, path = [] }: SchemaIssue): string {
  const names = path.map((segment) => String(typeof segment === 'object' ? segment.key : segment));
  return names.length === 0 ? message : `${names.join('.')}: ${message}`;
}
