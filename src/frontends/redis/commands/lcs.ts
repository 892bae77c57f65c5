import { findCommonRuns } from '../algorithms/common_subsequence.js';
import type { Keys } from '../data/keys.js';
import { lcsCellsMax } from '../limits.js';
import { Pairs, RedisError, type Reply, syntaxError } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type Commands, firstTwoAreKeys, none, toKeyword } from './command.js';
import { parseIntegerArgument } from './numbers.js';

async function readString(keys: Keys, key: Buffer): Promise<Buffer> {
  const type = (await keys.type(key)) ?? 'string';
  if (type !== 'string') throw new RedisError('ERR The specified keys must contain string values');
  return (await keys.string(key))?.value ?? none;
}

async function lcs(keys: Keys, [firstKey = none, secondKey = none, ...options]: Request): Promise<Reply> {
  const [first, second] = [await readString(keys, firstKey), await readString(keys, secondKey)];
  const flags = new Set<string>();
  let lengthMin = 0;
  for (let at = 0; at < options.length; at++) {
    const word = toKeyword(options[at]);
    if (word === 'MINMATCHLEN') lengthMin = parseIntegerArgument(argument(options, ++at));
    else if (word === 'LEN' || word === 'IDX' || word === 'WITHMATCHLEN') flags.add(word);
    else throw syntaxError();
  }
  if (flags.has('LEN') && flags.has('IDX')) {
    throw new RedisError('ERR If you want both the length and indexes, please just use IDX.');
  }
  if (first.length * second.length > lcsCellsMax) {
    throw new RedisError(
      `ERR the strings are too long for LCS: the product of their lengths can be at most ${lcsCellsMax}; compare parts`,
    );
  }
  const runs = await findCommonRuns(first, second, () => keys.pace());
  const total = runs.reduce((sum, { length }) => sum + length, 0);
  if (flags.has('LEN')) return total;
  if (!flags.has('IDX')) {
    return Buffer.concat(runs.toReversed().map(({ inFirst, length }) => first.subarray(inFirst, inFirst + length)));
  }
  const matches = runs
    .filter(({ length }) => length >= lengthMin)
    .map(({ inFirst, inSecond, length }) => {
      const ranges = [inFirst, inSecond].map((from) => [from, from + length - 1]);
      return flags.has('WITHMATCHLEN') ? [...ranges, length] : ranges;
    });
  return new Pairs([
    ['matches', matches],
    ['len', total],
  ]);
}

export const lcsCommands: Commands = { LCS: { arity: -3, keys: firstTwoAreKeys, access: 'read', run: lcs } };
