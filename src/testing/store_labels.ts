import { validatePositiveInteger } from '../client/core/arguments.js';
import { invalidArgument } from '../client/errors.js';
import type { Label } from '../gen/skerry/v1/meta.js';
import { hostLabelKey } from '../model/store_labels.js';
import { storesMax } from './limits.js';

/** The stores of a test cluster. */
export interface TestStoreOptions {
  /** The number of stores. The default is the length of `labels`, or 3. */
  readonly stores?: number | undefined;
  /** The labels of each store, as in `[{ zone: 'a' }, { zone: 'b' }]`. By default, each has its own host. */
  readonly labels?: readonly Readonly<Record<string, string>>[] | undefined;
}

/** @throws SkerryError INVALID_ARGUMENT */
export function listStoreLabels({ labels, stores = labels?.length ?? 3 }: TestStoreOptions): Label[][] {
  const isText = (text: unknown): boolean => typeof text === 'string' && /^[^,=]+$/.test(text);
  const isLabels = (one: unknown): boolean =>
    typeof one === 'object' && one !== null && !Array.isArray(one) && Object.entries(one).flat().every(isText);
  const isList = (all: unknown): boolean => Array.isArray(all) && all.length === stores && all.every(isLabels);
  if (labels !== undefined && !isList(labels)) {
    const message = `labels needs one object for each store, such as { zone: 'a' }, with texts that have no "," or "="`;
    throw invalidArgument('labels', 'WRONG_TYPE', message);
  }
  validatePositiveInteger(stores, 'stores', storesMax);
  return Array.from({ length: stores }, (_, at) => {
    const all = labels === undefined ? {} : { [hostLabelKey]: `h${at + 1}`, ...labels[at] };
    return Object.entries<string>(all).map(([key, value]) => ({ key, value }));
  });
}
