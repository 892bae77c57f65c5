import { audiences, type Channels } from '../channels.js';
import type { RedisSession, SessionCommands } from '../frontend.js';
import { peerCommand } from '../peers.js';
import { RedisError, type Reply, Status, syntaxError } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { describeOwnClients, killOwnClients, unblockOwnClient } from './clients.js';
import { none } from './command.js';

/** The requests that stores send each other (peers.ts). The sender checks the permissions of its own client. */

function handlePubSubRequest(channels: Channels, verb: string, where: string, args: Request): unknown {
  const audience = audiences.find((name) => name === where);
  if (audience === undefined) throw syntaxError();
  switch (verb) {
    case 'PUBLISH':
      return audience === 'pattern' ? 0 : channels.deliver(audience, args[0] ?? none, args[1] ?? none);
    case 'RECEIVERS':
      return audience === 'pattern' ? 0 : channels.countReceivers(audience, args[0] ?? none);
    case 'NAMES':
      return channels.names(audience);
    case 'COUNTS':
      return args.map((name) => channels.count(audience, name.toString('latin1')));
    default:
      throw syntaxError();
  }
}

/** A status is sent in latin1, so other characters are escaped. */
function toStatus(value: unknown): Status {
  const escape = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return new Status(JSON.stringify(value).replace(/[\u0100-\uffff]/g, escape));
}

function handlePeerRequest(
  session: RedisSession,
  [first = none, second = none, ...args]: Request,
): Reply | Promise<Reply> {
  if (!session.authenticate()) throw new RedisError(`NOPERM ${peerCommand} is reserved for stores`);
  session.isPeer = true;
  const { frontend } = session;
  const [verb, object] = [first.toString('latin1'), second.toString('latin1')];
  switch (`${verb} ${object}`) {
    case 'CLUSTER id':
      // The sender has this store's address from an entry of a store that is gone. Its requests must not run.
      if (args[0]?.toString() !== String(frontend.client.clusterId)) session.finish();
      return toStatus(null);
    case 'CLIENTS list':
      return toStatus(describeOwnClients(frontend, args));
    case 'CLIENTS unblock':
      return toStatus(unblockOwnClient(frontend, args));
    case 'CLIENTS kill':
      return toStatus(killOwnClients(frontend, args, session));
    case 'SETTINGS load':
      return frontend.settings.load().then(() => toStatus(true));
    default:
      return toStatus(handlePubSubRequest(frontend.channels, verb, object, args));
  }
}

export const peerCommands: SessionCommands = { [peerCommand]: { arity: -3, run: handlePeerRequest } };
