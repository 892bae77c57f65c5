import type { Keys } from '../data/keys.js';
import { dumpValue } from '../dump/dump_value.js';
import { openPayload } from '../dump/payload.js';
import { restoreValue } from '../dump/restore_value.js';
import { ok, RedisError, type Reply, syntaxError } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type Commands, none, onKey, toKeyword } from './command.js';
import { computeAbsoluteExpiry, parseIntegerArgument } from './numbers.js';

interface RestoreOptions {
  readonly replaces: boolean;
  readonly isAbsolute: boolean;
}

/** IDLETIME and FREQ are validated and have no effect, because Skerry does not evict keys. */
function parseRestoreOptions(options: Request): RestoreOptions {
  let [replaces, isAbsolute] = [false, false];
  let evictionOption: string | null = null;
  for (let at = 0; at < options.length; at++) {
    const word = toKeyword(options[at]);
    if (word === 'REPLACE') replaces = true;
    else if (word === 'ABSTTL') isAbsolute = true;
    else if ((word === 'IDLETIME' || word === 'FREQ') && (evictionOption ?? word) === word) {
      evictionOption = word;
      const value = parseIntegerArgument(argument(options, ++at));
      if (word === 'IDLETIME' && value < 0) throw new RedisError('ERR Invalid IDLETIME value, must be >= 0');
      if (word === 'FREQ' && (value < 0 || value > 255)) {
        throw new RedisError('ERR Invalid FREQ value, must be >= 0 and <= 255');
      }
    } else throw syntaxError();
  }
  return { replaces, isAbsolute };
}

async function restore(keys: Keys, [key = none, time = none, payload = none, ...options]: Request): Promise<Reply> {
  const { replaces, isAbsolute } = parseRestoreOptions(options);
  if (!replaces && (await keys.row(key)) !== null) throw new RedisError('BUSYKEY Target key name already exists.');
  const ttl = parseIntegerArgument(time);
  if (ttl < 0) throw new RedisError('ERR Invalid TTL value, must be >= 0');
  const body = await openPayload(payload, () => keys.pace());
  if (body === null) throw new RedisError('ERR DUMP payload version or checksum are wrong');
  const expiresAtMs = ttl === 0 ? 0 : computeAbsoluteExpiry(ttl, 1, isAbsolute ? 0 : keys.nowMs, 'restore');
  await keys.delete(key);
  if (expiresAtMs === 0 || expiresAtMs > keys.nowMs) await restoreValue(keys, key, body, expiresAtMs);
  return ok;
}

export const dumpCommands: Commands = {
  DUMP: onKey('read', 2, (keys, [key = none]) => dumpValue(keys, key)),
  RESTORE: onKey('both', -4, restore),
  // MIGRATE sends this name from a node of a Redis Cluster.
  'RESTORE-ASKING': onKey('both', -4, restore),
};
