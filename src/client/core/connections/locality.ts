import type { Label } from '../../../gen/skerry/v1/meta.js';
import { invalidArgument } from '../../errors.js';

/** The labels of the place where a client runs, such as `{ zone: 'a' }`. */
export type Locality = Readonly<Record<string, string>>;

/** Returns the labels of the `locality` option. @throws SkerryError INVALID_ARGUMENT */
export function parseLocality(locality: unknown = {}): Label[] {
  if (Object.prototype.toString.call(locality) !== '[object Object]') {
    throw invalidArgument(
      'locality',
      'WRONG_TYPE',
      "locality must be an object of store labels, such as { zone: 'a' }",
    );
  }
  return Object.entries(locality as Record<string, unknown>).map(([key, value]) => {
    if (typeof value === 'string' && value !== '') return { key, value };
    const actual = value === '' ? 'empty' : value === null ? 'null' : typeof value;
    throw invalidArgument('locality', 'WRONG_TYPE', `locality.${key} must be a non-empty string, but is ${actual}`);
  });
}

/** Whether a store has every label of a locality. An empty locality matches no store. */
export function isInLocality(labels: readonly Label[], locality: readonly Label[]): boolean {
  const has = ({ key, value }: Label): boolean => labels.some((label) => label.key === key && label.value === value);
  return locality.length > 0 && locality.every(has);
}

/**
 * Warns if no store matches a locality, which is often a typo. It is not an error, because an application may
 * run in a zone without stores.
 */
export function warnIfUnmatched(locality: readonly Label[], stores: readonly (readonly Label[])[]): void {
  if (locality.length === 0 || stores.some((labels) => isInLocality(labels, locality))) return;
  const known = stores.flat();
  const hints = locality.map(({ key }) => {
    const values = known.filter((label) => label.key === key).map(({ value }) => value);
    if (values.length > 0) return `the values of ${key} are ${listDistinct(values)}`;
    return `no store has a label ${key} (known: ${listDistinct(known.map((label) => label.key))})`;
  });
  const wanted = locality.map(({ key, value }) => `${key}=${value}`).join(',');
  const message = `no store is in the locality ${wanted}, so reads go by measured round trips: ${hints.join('; ')}`;
  process.emitWarning(message, { code: 'SKERRY_LOCALITY' });
}

function listDistinct(texts: readonly string[]): string {
  return texts.length === 0 ? 'none' : [...new Set(texts)].sort().join(', ');
}
