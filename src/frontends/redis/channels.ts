import { Pattern } from './glob.js';
import { Push, type Reply } from './protocol/reply.js';

/** The kinds of subscription: to a channel, to a pattern of channels, or to a shard channel (SSUBSCRIBE). */
export const audiences = ['channel', 'pattern', 'shard'] as const;
export type Audience = (typeof audiences)[number];

export interface Subscriber {
  push(message: Reply): void;
}

/** The Pub/Sub subscriptions of one store's clients. Messages are not stored for absent subscribers. */
export class Channels {
  /** Keyed by the channel name or pattern in latin1. */
  readonly #subscribers: Readonly<Record<Audience, Map<string, Set<Subscriber>>>> = {
    channel: new Map(),
    pattern: new Map(),
    shard: new Map(),
  };

  /** The compiled patterns, keyed by their text. */
  readonly #patterns = new Map<string, Pattern>();

  /** @throws RedisError if a pattern is too long */
  join(audience: Audience, name: Buffer, subscriber: Subscriber): void {
    const all = this.#subscribers[audience];
    const key = name.toString('latin1');
    if (audience === 'pattern' && !all.has(key)) this.#patterns.set(key, new Pattern(name));
    all.set(key, (all.get(key) ?? new Set()).add(subscriber));
  }

  leave(audience: Audience, name: Buffer, subscriber: Subscriber): void {
    const all = this.#subscribers[audience];
    const key = name.toString('latin1');
    const there = all.get(key);
    there?.delete(subscriber);
    if (there?.size !== 0) return;
    all.delete(key);
    if (audience === 'pattern') this.#patterns.delete(key);
  }

  /** Returns the number of deliveries. */
  deliver(audience: Exclude<Audience, 'pattern'>, channel: Buffer, message: Buffer): number {
    const kind = audience === 'shard' ? 'smessage' : 'message';
    const listening = this.#subscribers[audience].get(channel.toString('latin1')) ?? [];
    const all = [...listening].map((subscriber) => ({ subscriber, push: new Push([kind, channel, message]) }));
    for (const [name, pattern] of audience === 'channel' ? this.#patterns : []) {
      if (!pattern.matches(channel)) continue;
      const push = new Push(['pmessage', Buffer.from(name, 'latin1'), channel, message]);
      for (const subscriber of this.#subscribers.pattern.get(name) ?? []) all.push({ subscriber, push });
    }
    for (const { subscriber, push } of all) subscriber.push(push);
    return all.length;
  }

  /** Returns the number of deliveries that a message would have. */
  countReceivers(audience: Exclude<Audience, 'pattern'>, channel: Buffer): number {
    let count = this.count(audience, channel.toString('latin1'));
    for (const [name, pattern] of audience === 'channel' ? this.#patterns : []) {
      if (pattern.matches(channel)) count += this.count('pattern', name);
    }
    return count;
  }

  /** Returns the subscribed channels or patterns in latin1. */
  names(audience: Audience): string[] {
    return [...this.#subscribers[audience].keys()];
  }

  /** Returns the number of subscribed channels or patterns. */
  size(audience: Audience): number {
    return this.#subscribers[audience].size;
  }

  count(audience: Audience, name: string): number {
    return this.#subscribers[audience].get(name)?.size ?? 0;
  }
}
