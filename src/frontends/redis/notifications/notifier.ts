import { toMapKey } from '../../../model/encoded_key.js';
import type { Logger } from '../../../base/logger.js';
import { type Runtime, sleep } from '../../../base/runtime.js';
import type { KeyspaceClient } from '../../../client/core/keyspace_client.js';
import { type Commands, extractKeys, type RedisCommand } from '../commands/command.js';
import type { Keys } from '../data/keys.js';
import { databaseOfRow, databases, keyOfRow } from '../data/rows.js';
import { expiredKeysPerStepMax, expiryPollMs } from '../limits.js';
import type { Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import type { Settings } from '../settings.js';
import { eventRules, type KeyEvent, listEvents, type WrittenKey } from './command_events.js';
import { hasChannel, isNotified } from './event_flags.js';
import { backfillStep, takeExpiredKeys, updateExpiryIndex } from './expiry_index.js';

export interface NotifierOptions {
  readonly client: KeyspaceClient;
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly settings: Pick<Settings, 'eventFlags'>;
  /** Sends a message to the subscribers on all stores. */
  readonly publish: (channel: Buffer, message: Buffer) => void;
  /** Returns whether this store is the one that looks for expired keys. */
  readonly isResponsible: () => boolean;
}

/**
 * Keyspace notifications. The store that runs a command publishes its events after the commit, so an event
 * never reports a change that was rolled back. One store publishes the `expired` events (expiry_index.ts).
 */
export class Notifier {
  readonly #options: NotifierOptions;
  #isPolling = false;
  #isStopped = false;

  constructor(options: NotifierOptions) {
    this.#options = options;
  }

  /** Returns the same commands, which also publish their events while notifications are on. */
  wrap(commands: Commands): Commands {
    return Object.fromEntries(Object.entries(commands).map(([name, one]) => [name, this.#wrapCommand(name, one)]));
  }

  /** Runs a command that has no events, but whose writes must still reach the expiry index. */
  async withoutEvents(keys: Keys, work: () => Promise<Reply>): Promise<Reply> {
    return this.#reportsExpiry ? (await this.#observeWrites(keys, work)).reply : work();
  }

  /** Call it when the settings may have changed. */
  update(): void {
    if (!this.#isPolling && this.#reportsExpiry) void this.#pollExpiredKeys();
  }

  stop(): void {
    this.#isStopped = true;
  }

  get #isOn(): boolean {
    return hasChannel(this.#options.settings.eventFlags);
  }

  get #reportsExpiry(): boolean {
    return !this.#isStopped && isNotified(this.#options.settings.eventFlags, 'x');
  }

  #wrapCommand(name: string, command: RedisCommand): RedisCommand {
    const rule = eventRules[name];
    if (rule === undefined) return command;
    const { run, put, waiting } = command;
    const notifying = async (keys: Keys, args: Request, work: () => Reply | Promise<Reply>): Promise<Reply> => {
      await keys.prepare(extractKeys(command, args));
      const { reply, written } = await this.#observeWrites(keys, work);
      const events = listEvents(rule, written, args);
      keys.tx.afterCommit(() => this.#publish(events));
      return reply;
    };
    return {
      ...command,
      run: (keys, args, caller) =>
        this.#isOn ? notifying(keys, args, () => run(keys, args, caller)) : run(keys, args, caller),
      // The fast path does not read the key, so it cannot tell what changes.
      ...(put && { put: (args, nowMs) => (this.#isOn ? null : put(args, nowMs)) }),
      ...(waiting && {
        waiting: {
          ...waiting,
          take: (keys, source, args, isRetry) => {
            const take = (): Promise<Reply> => waiting.take(keys, source, args, isRetry);
            return this.#isOn ? notifying(keys, args, take) : take();
          },
        },
      }),
    };
  }

  /** Runs a command, returns the keys that it has written, and updates the expiry index for them. */
  async #observeWrites(
    { tx }: Keys,
    work: () => Reply | Promise<Reply>,
  ): Promise<{ readonly reply: Reply; readonly written: readonly WrittenKey[] }> {
    const seen = new Map<string, { row: Buffer; key: Buffer; before: Promise<WrittenKey['before']> }>();
    tx.beforeWrite = (row) => {
      const key = keyOfRow(row);
      if (key !== null && !seen.has(toMapKey(row))) seen.set(toMapKey(row), { row, key, before: tx.read(row) });
    };
    let reply: Reply;
    try {
      reply = await work();
    } finally {
      tx.beforeWrite = null;
      await Promise.all(Array.from(seen.values(), ({ before }) => before));
    }
    const written: WrittenKey[] = [];
    for (const { row, key, before: earlier } of seen.values()) {
      const [before, after] = [await earlier, await tx.read(row)];
      written.push({ database: databaseOfRow(row), key, before, after });
      if (this.#reportsExpiry) updateExpiryIndex(tx, row, before?.expiresAtMs ?? 0, after?.expiresAtMs ?? 0);
    }
    return { reply, written };
  }

  #publish(events: readonly KeyEvent[]): void {
    const { settings, publish } = this.#options;
    const flags = settings.eventFlags;
    for (const { eventClass, name, database, key } of events) {
      if (!isNotified(flags, eventClass)) continue;
      if (flags.includes('K'))
        publish(Buffer.concat([Buffer.from(`__keyspace@${database}__:`), key]), Buffer.from(name));
      if (flags.includes('E')) publish(Buffer.from(`__keyevent@${database}__:${name}`), key);
    }
  }

  async #pollExpiredKeys(): Promise<void> {
    const { runtime, logger, isResponsible } = this.#options;
    this.#isPolling = true;
    for (let hasFailed = false; this.#reportsExpiry;) {
      let hasMore = false;
      try {
        if (isResponsible()) hasMore = await this.#publishExpiredKeys();
        hasFailed = false;
      } catch (err) {
        if (!hasFailed && !this.#isStopped) logger.warn({ err }, 'failed to look for expired Redis keys; will retry');
        hasFailed = true;
      }
      if (!hasMore) await sleep(runtime, expiryPollMs);
    }
    this.#isPolling = false;
  }

  /** Returns true if more work is waiting. */
  async #publishExpiredKeys(): Promise<boolean> {
    const { client, runtime } = this.#options;
    let hasMore = false;
    for (let database = 0; database < databases; database++) {
      const keys = (await takeExpiredKeys(client, database, runtime.wallMs())).flatMap((row) => keyOfRow(row) ?? []);
      this.#publish(keys.map((key) => ({ eventClass: 'x', name: 'expired', database, key })));
      hasMore ||= keys.length === expiredKeysPerStepMax;
    }
    return (await backfillStep(client)) || hasMore;
  }
}
