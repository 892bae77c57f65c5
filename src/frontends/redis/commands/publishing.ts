import type { Audience, Channels } from '../channels.js';
import type { RowTransaction } from '../data/row_transaction.js';
import type { RedisSession, SessionCommand, SessionCommands } from '../frontend.js';
import { Pattern } from '../glob.js';
import { patternBytesMax, receiversWaitMsMax, subscriptionsMax } from '../limits.js';
import type { Peers, WaitBudget } from '../peers.js';
import { Push, RedisError, type Reply, Several } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type RedisCommand, type Commands, none, onKey, toKeyword } from './command.js';

type PublishScope = Exclude<Audience, 'pattern'>;

/** @throws RedisError if a name is too long */
function checkNames(names: Request): void {
  if (names.every(({ length }) => length <= patternBytesMax)) return;
  throw new RedisError(`ERR channels and patterns can have at most ${patternBytesMax} bytes`);
}

/** Sends a message to the subscribers on all stores. Returns the number of receivers. */
export async function publish(
  channels: Channels,
  peers: Peers,
  where: PublishScope,
  [channel = none, message = none]: Request,
): Promise<number> {
  const here = channels.deliver(where, channel, message);
  return here + sumCounts(await peers.sendRequest(['PUBLISH', where, channel, message]));
}

function sumCounts(replies: readonly unknown[]): number {
  return replies.reduce((sum: number, count) => sum + Number(count), 0);
}

/**
 * PUBLISH in transactions and scripts. The message is sent only after their changes are durable, so the reply
 * counts the subscribers beforehand. A batch asks the other stores once for each channel, and omits
 * the counts that do not arrive within receiversWaitMsMax in total.
 */
export function publishingWithin(channels: Channels, peers: Peers): Commands {
  const budgets = new WeakMap<RowTransaction, WaitBudget>();
  const publishCommand = (where: PublishScope): RedisCommand => {
    const countsByBatch = new WeakMap<RowTransaction, Map<string, number>>();
    return onKey('write', 3, async ({ tx }, args) => {
      const channel = argument(args, 0);
      checkNames([channel]);
      tx.afterCommit(() => void publish(channels, peers, where, args));
      const counts = countsByBatch.get(tx) ?? new Map<string, number>();
      const name = channel.toString('latin1');
      const budget = budgets.get(tx) ?? { leftMs: receiversWaitMsMax };
      budgets.set(tx, budget);
      const elsewhere = counts.get(name) ?? sumCounts(await peers.sendWithin(['RECEIVERS', where, channel], budget));
      countsByBatch.set(tx, counts.set(name, elsewhere));
      return channels.countReceivers(where, channel) + elsewhere;
    });
  };
  return { PUBLISH: publishCommand('channel'), SPUBLISH: publishCommand('shard') };
}

function publishCommand(where: PublishScope): SessionCommand {
  return {
    arity: 3,
    isMessage: true,
    run: (session, args) => {
      session.authorize('publish', { access: 'write' }, args.slice(0, 1));
      checkNames(args.slice(0, 1));
      return publish(session.frontend.channels, session.frontend.peers, where, args);
    },
  };
}

/** Returns the subscription count for a reply. Shard channels are counted separately. */
function subscriptionCount({ subscriptions }: RedisSession, audience: Audience): number {
  return audience === 'shard' ? subscriptions.shard.size : subscriptions.channel.size + subscriptions.pattern.size;
}

function subscribeCommand(word: string, audience: Audience): SessionCommand {
  return {
    arity: -2,
    isExclusive: true,
    run: (session, names) => {
      if (audience === 'pattern') session.requireKeyspaceGrant('read');
      else session.authorize(word, { access: 'read' }, names);
      checkNames(names);
      const present = session.subscriptions[audience];
      const max = subscriptionsMax[audience];
      if (new Set([...present.keys(), ...names.map((name) => name.toString('latin1'))]).size > max) {
        throw new RedisError(`ERR a connection can have at most ${max} subscriptions of each kind`);
      }
      return new Several(
        names.map((name) => {
          present.set(name.toString('latin1'), Buffer.from(name));
          session.frontend.channels.join(audience, name, session);
          return new Push([word, name, subscriptionCount(session, audience)]);
        }),
      );
    },
  };
}

/** Without arguments, the command removes all subscriptions of its kind. */
function unsubscribeCommand(word: string, audience: Audience): SessionCommand {
  return {
    arity: -1,
    isExclusive: true,
    run: (session, args) => {
      const names = args.length > 0 ? args : [...session.subscriptions[audience].values()];
      if (names.length === 0) return new Push([word, null, subscriptionCount(session, audience)]);
      return new Several(
        names.map((name) => {
          session.subscriptions[audience].delete(name.toString('latin1'));
          session.frontend.channels.leave(audience, name, session);
          return new Push([word, name, subscriptionCount(session, audience)]);
        }),
      );
    },
  };
}

async function listChannelNames(
  { frontend: { channels, peers } }: RedisSession,
  audience: Audience,
): Promise<Buffer[]> {
  const elsewhere = await peers.sendRequest(['NAMES', audience]);
  const names = new Set([...channels.names(audience), ...elsewhere.flatMap((names) => names as string[])]);
  return [...names].map((name) => Buffer.from(name, 'latin1'));
}

async function countSubscribers(session: RedisSession, audience: Audience, names: Request): Promise<Reply> {
  const { channels, peers } = session.frontend;
  const elsewhere = (await peers.sendRequest(['COUNTS', audience, ...names])) as number[][];
  return names.flatMap((name, at) => {
    const here = channels.count(audience, name.toString('latin1'));
    return [name, elsewhere.reduce((sum, counts) => sum + (counts[at] ?? 0), here)];
  });
}

async function pubsubCommand(session: RedisSession, [verb, ...args]: Request): Promise<Reply> {
  const word = toKeyword(verb);
  const [pattern] = args;
  switch (word) {
    case 'CHANNELS':
    case 'SHARDCHANNELS': {
      const names = await listChannelNames(session, word === 'CHANNELS' ? 'channel' : 'shard');
      const mayRead = (name: Buffer): boolean => session.may({ of: 'keys', grant: 'read', keys: [name] });
      const wanted = pattern === undefined ? null : new Pattern(pattern);
      return names.filter((name) => mayRead(name) && wanted?.matches(name) !== false);
    }
    case 'NUMSUB':
    case 'SHARDNUMSUB':
      session.authorize('pubsub', { access: 'read' }, args);
      return countSubscribers(session, word === 'NUMSUB' ? 'channel' : 'shard', args);
    case 'NUMPAT':
      return (await listChannelNames(session, 'pattern')).length;
    default:
      throw new RedisError(`ERR unknown subcommand '${word.slice(0, 128)}'. Try PUBSUB HELP.`);
  }
}

/** Pub/Sub between the clients of all stores. As in Redis, messages are not stored for absent subscribers. */
export const publishingCommands: SessionCommands = {
  PUBLISH: publishCommand('channel'),
  SPUBLISH: publishCommand('shard'),
  SUBSCRIBE: subscribeCommand('subscribe', 'channel'),
  PSUBSCRIBE: subscribeCommand('psubscribe', 'pattern'),
  SSUBSCRIBE: subscribeCommand('ssubscribe', 'shard'),
  UNSUBSCRIBE: unsubscribeCommand('unsubscribe', 'channel'),
  PUNSUBSCRIBE: unsubscribeCommand('punsubscribe', 'pattern'),
  SUNSUBSCRIBE: unsubscribeCommand('sunsubscribe', 'shard'),
  PUBSUB: { arity: -2, isExclusive: true, run: pubsubCommand },
};
