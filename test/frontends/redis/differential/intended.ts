import { expiresAtMsMax } from '../../../../src/base/limits.js';
import { toTimeSteps } from './arguments.js';
import { ambiguous, type Mode } from './episodes.js';
import type { Command } from './resp_client.js';

/** The replies of the two servers to one command, as formatReply() prints them. */
export interface Difference {
  readonly command: Command;
  readonly mode: Mode;
  readonly valkey: string;
  readonly skerry: string;
}

export interface IntendedDifference {
  readonly reason: string;
  readonly matches: (difference: Difference) => boolean;
  /** Returns true if the servers may hold different data afterwards, so that the episode cannot continue. */
  readonly changesData?: (command: Command) => boolean;
}

const is = ([name = '']: Command, names: RegExp): boolean => names.test(name.toUpperCase());

/** The replies of EXPIRETIME, PEXPIRETIME and TTL for a key that expires at the latest possible time. */
function latestExpiries(): string[] {
  const steps = toTimeSteps(expiresAtMsMax - Date.now());
  return [`:${expiresAtMsMax / 1_000}`, `:${expiresAtMsMax}`, `:about ${steps}`, `:about ${steps + 1}`];
}

/** Removes the cached count, bytes 8 to 15, from a formatted HyperLogLog. */
const withoutCachedCount = (reply: string): string =>
  reply.replace(/^("HYLL(?:\\u....){4})(?:\\u....|\\.|.){8}/s, '$1');

/** Every intended difference from Valkey. docs/redis.md and docs/internals/redis_suites.md list them too. */
export const intendedDifferences: readonly IntendedDifference[] = [
  {
    reason: 'If a command is invalid for several reasons, the error may name another one of them.',
    matches: ({ command, valkey, skerry }) =>
      valkey.startsWith('-') &&
      skerry.startsWith('-') &&
      !skerry.includes('internal error') &&
      (ambiguous.has(command) || valkey.startsWith('-WRONGTYPE') !== skerry.startsWith('-WRONGTYPE')),
  },
  {
    reason: 'The error for a missing member in a geo search has the text of Redis 7, which Valkey has changed.',
    matches: ({ valkey, skerry }) => /^-ERR member .* does not exist/s.test(valkey) && skerry.startsWith('-ERR '),
  },
  {
    reason: 'PFCOUNT does not store its result in the value.',
    matches: ({ valkey, skerry }) =>
      valkey.startsWith('"HYLL') && withoutCachedCount(valkey) === withoutCachedCount(skerry),
  },
  {
    reason: 'A negative LIMIT offset selects nothing from a sorted set. In Valkey it depends on the encoding.',
    matches: ({ command, skerry }) =>
      is(command, /^Z(REV)?RANGE/) && / LIMIT -\d/i.test(command.join(' ')) && ['*[]', ':0'].includes(skerry),
    changesData: (command) => is(command, /STORE$/),
  },
  {
    reason: 'An expiry time after the year 2200 is moved to the start of that year.',
    matches: ({ command, skerry }) => is(command, /^P?(TTL|EXPIRETIME)$/) && latestExpiries().includes(skerry),
  },
  {
    reason: 'A sum of floats is exact, where Valkey rounds it to 64 binary digits.',
    matches: ({ command, valkey, skerry }) =>
      is(command, /^H?INCRBYFLOAT$/) &&
      /^"-?\d/.test(skerry) &&
      Number(valkey.slice(1, -1)) === Number(skerry.slice(1, -1)),
    changesData: () => true,
  },
  {
    reason: 'A Lua number above the 64-bit integers becomes the largest of them. In Valkey it depends on the CPU.',
    matches: ({ mode, valkey, skerry }) =>
      mode.includes('call') && valkey === skerry.replaceAll(':9223372036854775807', ':-9223372036854775808'),
  },
];
