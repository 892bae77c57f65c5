import { type Combine, common, difference, intersection, openAll, union } from '../data/combining.js';
import { countUpTo } from '../data/row_transaction.js';
import type { Keys } from '../data/keys.js';
import { compareScored, decodeScore, type Scored } from '../data/sorted_set.js';
import { RedisError, syntaxError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type RedisCommand, type Commands, toKeyword } from './command.js';
import { parseLimit } from './elements.js';
import { parseFloatArgument, parseIntegerArgument } from './numbers.js';
import { storeScored } from './sorted_ranges.js';
import { scoredReply } from './sorted_sets.js';

/** Combines two scores of the same element. */
type Aggregate = (one: number, other: number) => number;

const sum: Aggregate = (one, other) => one + other || 0;
const aggregates: Readonly<Record<string, Aggregate>> = {
  SUM: sum,
  MIN: (one, other) => Math.min(one, other),
  MAX: (one, other) => Math.max(one, other),
};

interface CombineOptions {
  /** One weight per source key. */
  readonly weights: readonly number[];
  readonly aggregate: Aggregate;
  readonly hasScores: boolean;
}

/** Extracts the keys of `numkeys key [key ...]`, where `numkeys` is at position `at`. */
function keysAfter(at: number, name: string): (args: Request) => readonly Buffer[] {
  return (args) => {
    const count = parseIntegerArgument(argument(args, at));
    if (count < 1) throw new RedisError(`ERR at least 1 input key is needed for '${name}' command`);
    if (count > args.length - at - 1) throw syntaxError();
    return args.slice(at + 1, at + 1 + count);
  };
}

function parseCombineOptions(options: Request, keys: number, isWeighed: boolean, isStored: boolean): CombineOptions {
  let weights: readonly number[] = Array.from({ length: keys }, () => 1);
  let aggregate = sum;
  let hasScores = false;
  for (let at = 0; at < options.length; at++) {
    const word = toKeyword(options[at]);
    if (word === 'WEIGHTS' && isWeighed && at + keys < options.length) {
      weights = options
        .slice(at + 1, at + 1 + keys)
        .map((text) => parseFloatArgument(text, 'ERR weight value is not a float'));
      at += keys;
    } else if (word === 'AGGREGATE' && isWeighed && at + 1 < options.length) {
      const named = aggregates[toKeyword(options[++at])];
      if (named === undefined) throw syntaxError();
      aggregate = named;
    } else if (word === 'WITHSCORES' && !isStored) hasScores = true;
    else throw syntaxError();
  }
  return { weights, aggregate, hasScores };
}

/** ZUNION, ZINTER and ZDIFF. With `hasTarget`, their STORE variants, whose first key is the destination. */
function combineCommand(name: string, combine: Combine, hasTarget: boolean): RedisCommand {
  const at = hasTarget ? 1 : 0;
  const parseKeys = keysAfter(at, name);
  return {
    arity: -3 - at,
    keys: (args) => [...args.slice(0, at), ...parseKeys(args)],
    access: hasTarget ? 'both' : 'read',
    run: async (keys, args) => {
      const names = parseKeys(args);
      const sources = await openAll(keys, names, 'zset');
      const options = args.slice(at + 1 + names.length);
      const how = parseCombineOptions(options, names.length, combine !== difference, hasTarget);
      // Members of a set count as elements with the score 1.
      const scoreIn = (value: Buffer): number => (value.length === 0 ? 1 : decodeScore(value));
      const found: Scored[] = [];
      for await (const { name, values } of combine(sources)) {
        const scores = values.flatMap((value, source) =>
          value === null ? [] : [scoreIn(value) * (how.weights[source] ?? 1) || 0],
        );
        found.push({ name, score: scores.reduce((one, other) => how.aggregate(one, other)) });
      }
      found.sort(compareScored);
      return hasTarget ? storeScored(keys, argument(args, 0), found) : scoredReply(found, how.hasScores);
    },
  };
}

const cardinalityKeys = keysAfter(0, 'zintercard');

async function countIntersection(keys: Keys, args: Request): Promise<Reply> {
  const names = cardinalityKeys(args);
  const sources = await openAll(keys, names, 'zset');
  return countUpTo(parseLimit(args.slice(1 + names.length)), common(sources));
}

export const sortedCombiningCommands: Commands = {
  ZUNION: combineCommand('zunion', union, false),
  ZINTER: combineCommand('zinter', intersection, false),
  ZDIFF: combineCommand('zdiff', difference, false),
  ZUNIONSTORE: combineCommand('zunionstore', union, true),
  ZINTERSTORE: combineCommand('zinterstore', intersection, true),
  ZDIFFSTORE: combineCommand('zdiffstore', difference, true),
  ZINTERCARD: { arity: -3, keys: cardinalityKeys, access: 'read', run: countIntersection },
};
