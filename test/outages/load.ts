import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/base/assert.js';
import type { AdminClient, Kv } from '../../src/client/index.js';
import { lockTtlMsDefault, timeoutMsDefault } from '../../src/client/limits.js';
import { eventually } from '../cluster/support.js';
import { Bank } from './bank.js';
import { nowMs } from './clock.js';
import type { Journal } from './journal.js';
import { type Version, Writer } from './writer.js';

/** The first part of every key. Each prefix starts in a shard of its own. */
export const prefixes = ['a', 'b', 'c', 'd', 'e', 'f'];

/** Large values go to only some shards, so that the entries of the others lie scattered in the shared log. */
const largePrefixes = ['c', 'f'];
const valueBytes = { small: 100, large: 32_000 };
const periodsMs = { write: 50, read: 250, transfer: 250, audit: 1_000, feed: 500, holding: 2_000, placement: 250 };
const wakeMs = 3_000;

/** What an application does all day, at a steady rate and with the default timeouts. It checks every result. */
export class Load {
  readonly #kv: Kv;
  readonly #journal: Journal;
  readonly #clusters: number;
  readonly #writers = new Map<string, Writer>();
  readonly #bank: Bank;
  readonly #held: { readonly signal: AbortSignal }[] = [];
  readonly #callers: Promise<void>[] = [];
  /** Emits the value of each marker that the feed delivers. */
  readonly #markers = new EventEmitter();
  readonly #feedEnd = new AbortController();
  #feed: Promise<void> = Promise.resolve();
  #isStopping = false;
  /** The callers wait for it while the load is paused. Locks and leases are still renewed. */
  #pause: PromiseWithResolvers<void> | null = null;

  /** The loads of `clusters` clusters on one machine make as many calls as one. Each writes as many bytes as one. */
  constructor(kv: Kv, journal: Journal, clusters: number) {
    this.#clusters = clusters;
    this.#kv = kv;
    this.#journal = journal;
    this.#bank = new Bank(kv, prefixes);
  }

  get writtenBytes(): number {
    return this.#writers.values().reduce((sum, writer) => sum + writer.writtenBytes, 0);
  }

  async start(admin: AdminClient): Promise<void> {
    await using snapshot = await this.#kv.snapshot();
    this.#feed = this.#followFeed(snapshot.revision).catch((error: unknown) => {
      if (!this.#feedEnd.signal.aborted) this.#journal.violate(`the feed failed: ${String(error)}`);
    });
    for (const prefix of prefixes) await this.#startWriter(prefix, valueBytes.small);
    for (const prefix of largePrefixes) await this.#startWriter(prefix, valueBytes.large * this.#clusters);
    this.#repeat('transfer', periodsMs.transfer, () => this.#bank.transfer());
    this.#repeat('audit', periodsMs.audit, () => this.#bank.audit());
    this.#repeat('feed', periodsMs.feed, (round) => this.#passMarker(round));
    this.#repeat('placement', periodsMs.placement, () => admin.listStores());
    for (const prefix of prefixes) await this.#hold(prefix);
  }

  pause(): void {
    this.#pause ??= Promise.withResolvers();
  }

  /** Ends a pause, and waits until the shards are awake again. */
  async resume(): Promise<void> {
    if (this.#pause === null) return;
    this.#pause.resolve();
    this.#pause = null;
    await sleep(wakeMs);
  }

  /** Waits for the calls in flight. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.resume();
    await Promise.all(this.#callers);
  }

  /** After stop(), checks that the feed and the keys have every write, and that the locks and leases are held. */
  async verify(): Promise<void> {
    const verifyWriter = async (writer: Writer): Promise<void> => {
      const what = `the feed delivers every write of ${writer.name}`;
      await eventually(what, () => writer.undelivered <= 0 || null, timeoutMsDefault);
      await writer.readAll();
    };
    await Promise.all(this.#writers.values().map(verifyWriter));
    for (const { signal } of this.#held) signal.throwIfAborted();
    await this.#bank.audit();
  }

  async close(): Promise<void> {
    await this.stop();
    this.#feedEnd.abort();
    await this.#feed;
    await this.#kv.close();
  }

  async #startWriter(prefix: string, bytes: number): Promise<void> {
    const writer = new Writer(this.#kv, prefix, bytes);
    this.#writers.set(writer.name, writer);
    await writer.write();
    this.#repeat(`set of ${writer.name}`, periodsMs.write, () => writer.write());
    this.#repeat(`get of ${writer.name}`, periodsMs.read, (round) =>
      writer.read(0, round % 2 === 0 ? 'linearizable' : 'follower'),
    );
  }

  #repeat(name: string, alonePeriodMs: number, call: (round: number) => Promise<unknown>): void {
    const periodMs = alonePeriodMs * this.#clusters;
    const run = async (): Promise<void> => {
      for (let round = 0; !this.#isStopping; round++) {
        await this.#journal.record(name, () => call(round));
        // Callers wake together, because batches take far less CPU time.
        await sleep(periodMs - (Math.floor(nowMs()) % periodMs));
        await this.#pause?.promise;
      }
    };
    this.#callers.push(run());
  }

  async #followFeed(after: string): Promise<void> {
    for await (const { changes } of this.#kv.changes({}, { after, signal: this.#feedEnd.signal })) {
      for (const change of changes) {
        if (change.type !== 'set' || !Array.isArray(change.key)) continue;
        if (change.key[1] === 'marker') this.#markers.emit(String(change.entry.value));
        if (change.key[1] !== 'version') continue;
        const version = change.entry.value as Version;
        must(this.#writers.get(version.writer), 'the writer of a change').deliver(version);
      }
    }
  }

  /** Writes to every shard and waits for the feed to deliver that, so that its delay counts as a call. */
  async #passMarker(round: number): Promise<void> {
    const signal = AbortSignal.timeout(timeoutMsDefault);
    const pass = (prefix: string): Promise<unknown>[] => [
      once(this.#markers, `${prefix}${round}`, { signal }),
      this.#kv.set([prefix, 'marker'], `${prefix}${round}`),
    ];
    await Promise.all(prefixes.flatMap(pass));
  }

  /** Holds a lock and a lease, and keeps checking them at the client and at the stores. */
  async #hold(prefix: string): Promise<void> {
    const view = this.#kv.at(prefix);
    const lock = await view.lock('lock');
    const lease = await view.lease({ ttl: lockTtlMsDefault });
    await view.set('leased', true, { lease });
    this.#held.push(lock, lease);
    this.#repeat(`lock in ${prefix}`, periodsMs.holding, async () => {
      lock.signal.throwIfAborted();
      assert.ok((await view.atomic().holding(lock).set('guarded', true).commit()).ok, 'the lock has expired');
    });
    this.#repeat(`lease in ${prefix}`, periodsMs.holding, async () => {
      lease.signal.throwIfAborted();
      assert.ok((await view.get('leased')).value, 'the entry of the lease has expired');
    });
  }
}
