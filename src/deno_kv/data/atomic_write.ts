import { type ClientMutation, type OperationOptions, SkerryError } from '../../client/index.js';
import type { Enqueue } from '../../gen/skerry/deno/v1/kv_connect.js';
import { conflictsMax } from '../limits.js';
import { changed, type DenoMutation, type DenoRow } from './mutations.js';
import { enqueued, nowhere } from './queue_rows.js';
import { meet, type Source } from './snapshot_read.js';
import { DenoKvError, numberOf } from './values.js';

/** Everything of it takes effect at one moment, or nothing does. */
export interface DenoWrite {
  /** Revisions that entries must have; 0: there must be none; -1: one that no entry can have. */
  readonly checks: readonly { readonly key: Buffer; readonly revision: number }[];
  /** In their order, also those of one key. */
  readonly mutations: readonly DenoMutation[];
  readonly messages: readonly Enqueue[];
}

export type DenoWriteResult =
  | { readonly ok: true; readonly revision: number }
  /** Places of the checks that did not hold. */
  | { readonly ok: false; readonly failedChecks: readonly number[] };

/** All mutations of one key. */
interface Change {
  readonly name: string;
  readonly key: Buffer;
  readonly mutations: DenoMutation[];
}

/**
 * Carries a write out. A store knows neither numbers without a sign nor sums of V8 values, and takes one
 * mutation for each key. So entries whose present value counts are read first, and the write takes effect
 * only if they have not changed since; else it is planned anew. The usual sum, a KvU64 by itself, is added by
 * the store, so that many may be added to one entry at a time.
 * @throws DenoKvError, SkerryError
 */
export async function atomicWrite(
  source: Source,
  { checks, mutations, messages }: DenoWrite,
  options?: OperationOptions,
): Promise<DenoWriteResult> {
  const { client } = source;
  const hopeless = placesOf(checks, ({ revision }) => revision < 0);
  if (hopeless.length > 0) return { ok: false, failedChecks: hopeless };
  const changes = changesOf(mutations);
  const others: ClientMutation[] = messages.flatMap(enqueued);
  // It has a versionstamp of its own, too.
  if (changes.length + others.length + checks.length === 0) others.push({ type: 'delete', key: nowhere });
  let mayAdd = true;
  for (let conflicts = 0; conflicts < conflictsMax; conflicts++) {
    const looks = changes.filter((change) => looksAtEntry(change) && !(mayAdd && addendOf(change) !== null));
    const keys = looks.map(({ key }) => key);
    const found = keys.length === 0 ? [] : await client.getEntries(keys, options);
    const seen = new Map(looks.map(({ name }, at) => [name, found[at] ?? null]));
    const stale = placesOf(checks, ({ key, revision }) => {
      const entry = seen.get(nameOf(key));
      return entry !== undefined && (entry?.revision ?? 0) !== revision;
    });
    if (stale.length > 0) return { ok: false, failedChecks: stale };
    const own = looks.map(({ key }, at) => ({ key, revision: found[at]?.revision ?? 0 }));
    const planned = planOf(changes, seen);
    // Checks come first: one that fails hides that a change is impossible.
    if (planned instanceof DenoKvError && checks.length === 0) throw planned;
    const all = planned instanceof DenoKvError ? [] : [...planned, ...others];
    try {
      const answer = await client.write({ checks: [...checks, ...own], mutations: all, after: source.latest }, options);
      if (answer.ok && planned instanceof DenoKvError) throw planned;
      if (answer.ok) {
        meet(source, [[answer]]);
        return { ok: true, revision: answer.revision };
      }
      const names = new Set(answer.conflicts.map(nameOf));
      const failedChecks = placesOf(checks, ({ key }) => names.has(nameOf(key)));
      if (failedChecks.length > 0) return { ok: false, failedChecks };
    } catch (error) {
      // A store could not add: it is no number, or the sum has its highest bit.
      if (!mayAdd || !(error instanceof SkerryError) || error.code !== 'FAILED_PRECONDITION') throw error;
      mayAdd = false;
    }
  }
  throw new SkerryError('SERVER_BUSY', 'too many conflicts with concurrent writes to these entries', {
    retryable: true,
  });
}

function changesOf(mutations: readonly DenoMutation[]): Change[] {
  const changes = new Map<string, Change>();
  for (const mutation of mutations) {
    const name = nameOf(mutation.key);
    const change = changes.get(name);
    if (change === undefined) changes.set(name, { name, key: mutation.key, mutations: [mutation] });
    else change.mutations.push(mutation);
  }
  return [...changes.values()];
}

/** Whether the outcome depends on what is there. */
function looksAtEntry({ mutations: [first] }: Change): boolean {
  return first?.type !== 'set' && first?.type !== 'delete';
}

/** What the store can add by itself; null: it is another kind of change. */
function addendOf({ mutations: [first, ...more] }: Change): bigint | null {
  return first?.type === 'sum' && first.bounds === null && more.length === 0 ? numberOf(first.value) : null;
}

/** The mutations of the whole, or why there are none. */
function planOf(changes: readonly Change[], seen: ReadonlyMap<string, DenoRow | null>): ClientMutation[] | DenoKvError {
  try {
    return changes.map((change) => mutationOf(change, seen.get(change.name)));
  } catch (error) {
    if (error instanceof DenoKvError) return error;
    throw error;
  }
}

/** `seen`: the entry that is there; undefined: it was not read. */
function mutationOf(change: Change, seen: DenoRow | null | undefined): ClientMutation {
  const { key, mutations } = change;
  const operand = seen === undefined ? addendOf(change) : null;
  if (operand !== null) return { type: 'fold', by: 'sum', key, operand: BigInt.asIntN(64, operand) };
  const row = mutations.reduce<DenoRow | null>(changed, seen ?? null);
  if (row === null) return { type: 'delete', key };
  const { tag, value, expiresAtMs } = row;
  return { type: 'set', key, tag, value, expiresAtMs };
}

function placesOf<T>(items: readonly T[], test: (item: T) => boolean): number[] {
  return items.flatMap((item, at) => (test(item) ? [at] : []));
}

function nameOf(key: Buffer): string {
  return key.toString('latin1');
}
