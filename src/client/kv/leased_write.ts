import { within } from '../../base/runtime.js';
import { noKey, partitioningRange, toMapKey } from '../../model/encoded_key.js';
import type { Check } from '../../net/wire/kv_codec.js';
import { unlessAborted } from '../core/abort_signals.js';
import * as check from '../core/arguments.js';
import type { OperationOptions } from '../core/arguments.js';
import type { ClientMutation } from '../core/mutations.js';
import type { WriteAnswer } from '../core/raw_types.js';
import { encodedRange } from '../core/router/range_scan.js';
import { abortedError, SkerryError } from '../errors.js';
import type { EndLeaseWrite, Lease } from '../recipes/locks/lease.js';
import { findUnconfirmed, type Fingerprints } from '../recipes/locks/unconfirmed_writes.js';
import type { PendingMessage } from '../recipes/queue/queue_layout.js';
import type { Scope } from './entry.js';
import { type EncodedRange, isInRange } from './key_codec.js';

/*
 * Sends atomic writes and range deletions, and keeps the client's leases in step with them.
 *
 * A write that keeps the expiry of a leased entry also keeps its lease. It renews the entry, because a steady
 * stream of new revisions would make every separate renewal fail. It also checks the revision that the lease
 * knows, so that it cannot take over an entry of another client. If that check fails, it is sent again.
 *
 * A write with queue messages may have to wait for the cluster time. Later writes of its keys then wait too.
 */

export type KeyMutation = ClientMutation & { readonly key: Buffer };

export interface AtomicWrite {
  readonly checks: readonly Check[];
  readonly mutations: readonly KeyMutation[];
  readonly messages: readonly PendingMessage[];
  /** The keys that the caller attaches to each lease. */
  readonly leased: ReadonlyMap<Lease, readonly Buffer[]>;
  readonly report: boolean;
}

/** An entry that stays in its lease if it still has this revision. */
interface KeptEntry extends Check {
  readonly lease: Lease;
}

const noEntries: readonly KeptEntry[] = [];

/** Whether a mutation changes the value of an existing entry, but not its expiry. */
export function keepsExpiry(mutation: ClientMutation): boolean {
  if (mutation.type === 'set') return mutation.keepExpiry === true;
  return mutation.type === 'fold' && (mutation.keepExpiry === true || mutation.expireInMs === undefined);
}

export function sendWrite(scope: Scope, write: AtomicWrite, options?: OperationOptions): Promise<WriteAnswer> {
  const { client, leases } = scope;
  const isQueued =
    (write.messages.length > 0 && !client.isTimeConfirmed) ||
    (leases.holdsKeys && write.mutations.some((one) => keepsExpiry(one) && leases.find(one.key) !== undefined)) ||
    (!leases.queue.isEmpty && listKeys(write).some((key) => leases.queue.has(key)));
  return isQueued ? sendInTurn(scope, write, options) : send(scope, write, noEntries, options);
}

export async function sendDeletion(scope: Scope, range: EncodedRange, options?: OperationOptions): Promise<void> {
  const { client, leases } = scope;
  const includes = (key: Buffer): boolean => isInRange(key, range);
  // The queue has user keys, which have this order in a hash keyspace too.
  const span = encodedRange(partitioningRange, { start: noKey, end: noKey, ...range, fullScan: false });
  const place = span === null ? null : leases.queue.enterDeletion(span);
  try {
    const limits = place && new CallLimits(scope, options);
    if (place?.turn) await limits?.waitFor(place.turn);
    const deleted = leases.beginDeletion(includes);
    await client.deleteRange(range, limits?.remaining() ?? options);
    deleted();
  } finally {
    place?.leave();
  }
}

function listKeys({ checks, mutations }: AtomicWrite): Buffer[] {
  return [...checks, ...mutations].map(({ key }) => key);
}

async function send(
  { client, leases }: Scope,
  { checks, mutations, messages, leased, report }: AtomicWrite,
  kept: readonly KeptEntry[],
  options: OperationOptions | undefined,
): Promise<WriteAnswer> {
  const started: EndLeaseWrite[] = [];
  let revision: number | null = null;
  let unconfirmed: Fingerprints | undefined;
  try {
    for (const [lease, keys] of leased) started.push(lease.begin(keys));
    for (const { lease, key } of kept) started.push(lease.begin([key], { isKept: true }));
    const all = messages.length === 0 ? mutations : [...mutations, ...messages.flatMap((toMutations) => toMutations())];
    const response = await client.write({ checks, mutations: all, report }, options);
    if (!response.ok) return response;
    ({ revision } = response);
    for (const { type, key } of mutations) if (type !== 'touch') leases.replaced(key, revision);
    return response;
  } catch (error) {
    if (started.length > 0) unconfirmed = findUnconfirmed(mutations);
    throw error;
  } finally {
    for (const end of started) end(revision, unconfirmed);
  }
}

async function sendInTurn(scope: Scope, callersWrite: AtomicWrite, options?: OperationOptions): Promise<WriteAnswer> {
  const { client, leases } = scope;
  const limits = new CallLimits(scope, options);
  const write = copyWrite(callersWrite);
  const keys = write.mutations.filter(keepsExpiry).map(({ key }) => key);
  const leasesAtCall = new Map(keys.map((key) => [key, leases.find(key)]));
  const checked = new Set(write.checks.map(({ key }) => toMapKey(key)));
  const isChecked = (key: Buffer): boolean => checked.has(toMapKey(key));
  const { turn, leave } = leases.queue.enter(listKeys(write));
  try {
    if (turn !== null) await limits.waitFor(turn);
    if (write.messages.length > 0 && !client.isTimeConfirmed) await client.confirmTime(limits.remaining());
    const inFlight = keys.flatMap((key) => leases.findWrites(key) ?? []);
    if (inFlight.length > 0) await limits.waitFor(Promise.all(inFlight));
    let kept = keys.flatMap((key) => leases.findEntry(key) ?? []);
    // A conflict names only the key, so the two checks of one key must not disagree.
    if (kept.some(({ key }) => isChecked(key))) kept = await readKeptEntries(scope, kept, limits);
    for (;;) {
      const ttls = new Map(kept.map(({ key, lease }) => [toMapKey(key), lease.ttl]));
      const mutations = write.mutations.map((one) =>
        withTtl(one, ttls.get(toMapKey(one.key)), leasesAtCall.get(one.key)),
      );
      const response = await send(
        scope,
        { ...write, checks: [...write.checks, ...kept], mutations },
        kept,
        limits.remaining(),
      );
      if (response.ok || kept.length === 0 || response.conflicts.some(isChecked)) return response;
      kept = await readKeptEntries(scope, kept, limits);
    }
  } finally {
    leave();
  }
}

/** The caller may reuse its builder and its buffers while the write waits. */
function copyWrite({ checks, mutations, messages, leased, report }: AtomicWrite): AtomicWrite {
  return {
    checks: [...checks],
    mutations: mutations.map((one) => (one.type === 'set' ? { ...one, value: check.validateValue(one.value) } : one)),
    messages: [...messages],
    leased: new Map(leased.entries().map(([lease, keys]) => [lease, [...keys]])),
    report,
  };
}

function withTtl(mutation: KeyMutation, keptTtl: number | undefined, leaseAtCall: Lease | undefined): KeyMutation {
  if (mutation.type !== 'set' && mutation.type !== 'fold') return mutation;
  if (keptTtl !== undefined) return { ...mutation, expireInMs: keptTtl, keepExpiry: false };
  // A release has overtaken the write, which must not bring the entry back permanently.
  if (leaseAtCall?.signal.aborted === true) return { expireInMs: leaseAtCall.ttl, ...mutation, keepExpiry: true };
  return mutation;
}

/** Returns those of the entries that still belong to a lease, with their current revisions. */
async function readKeptEntries(
  { client, leases }: Scope,
  entries: readonly KeptEntry[],
  limits: CallLimits,
): Promise<KeptEntry[]> {
  const keys = entries.map(({ key }) => key);
  const rows = await client.getEntriesUrgently(keys, limits.remaining());
  const kept: KeptEntry[] = [];
  for (const [at, key] of keys.entries()) {
    const row = rows[at] ?? null;
    const lease = await limits.waitFor(leases.findHolder(key, row));
    if (row !== null && lease !== undefined) kept.push({ key, revision: row.revision, lease });
  }
  return kept;
}

/** Applies the timeout and the signal of a call to all of its steps together. */
class CallLimits {
  readonly #runtime: Scope['runtime'];
  readonly #deadlineMs: number;
  readonly #signal: AbortSignal | undefined;

  constructor({ runtime, timeoutMs }: Scope, options: OperationOptions = check.noOptions) {
    check.checkOptionNames(options, check.writeOptionNames);
    this.#runtime = runtime;
    this.#deadlineMs = check.computeDeadlineMs(check.resolveTimeLimits(options, timeoutMs, runtime), runtime);
    this.#signal = options.signal;
  }

  /** Returns the options of the next step. @throws SkerryError DEADLINE_EXCEEDED */
  remaining(): { readonly timeoutMs: number; readonly signal: AbortSignal | undefined } {
    const timeoutMs = this.#deadlineMs - this.#runtime.nowMs();
    if (timeoutMs > 0) return { timeoutMs, signal: this.#signal };
    throw timeoutError();
  }

  /** @throws SkerryError DEADLINE_EXCEEDED or ABORTED */
  async waitFor<T>(work: Promise<T>): Promise<T> {
    const { timeoutMs, signal } = this.remaining();
    const boxed = work.then((value) => ({ value }));
    const outcome = await within(this.#runtime, timeoutMs, unlessAborted(boxed, signal));
    if (outcome !== null) return outcome.value;
    throw signal?.aborted === true ? abortedError(signal.reason) : timeoutError();
  }
}

function timeoutError(): SkerryError {
  const message = 'the write waited too long for other writes of a leased key, and was not applied: raise timeoutMs';
  return new SkerryError('DEADLINE_EXCEEDED', message, { retryable: true });
}
