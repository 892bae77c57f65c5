import { coverShape, decodePoint, type GeoPoint, type GeoShape, measureWithin } from '../algorithms/geohash.js';
import { sortPaced } from '../algorithms/merge_sort.js';
import type { Keys } from '../data/keys.js';
import { encodeScore, type Scored, SortedSet } from '../data/sorted_set.js';
import { scannedRowsMax } from '../limits.js';
import { RedisError, type Reply, syntaxError } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type Commands, firstIsKey, firstTwoAreKeys, none, type RedisCommand, toKeyword } from './command.js';
import { formatDistance, formatPoint, parsePoint, parseUnit } from './geo.js';
import { parseFloatArgument, parseIntegerArgument } from './numbers.js';
import { storeScored } from './sorted_ranges.js';

/** The arguments of a search, in any of its syntaxes. */
interface Search {
  /** A position, or the name of a member. */
  center: GeoPoint | Buffer | null;
  shape: GeoShape | null;
  /** The meters per unit of the distances in the result. */
  unit: number;
  order: 'ASC' | 'DESC' | null;
  count: number;
  /** The options WITHDIST, WITHHASH, WITHCOORD, ANY and STOREDIST that were given. */
  readonly flags: Set<string>;
  target: Buffer | null;
}

/** Describes one of the search commands. */
interface Syntax {
  readonly name: string;
  /** The arguments that precede the options. */
  readonly fixed: 'point' | 'member' | 'none';
  /** Where a stored result goes: to the key after STORE or STOREDIST, or to the first argument. */
  readonly store: 'option' | 'first' | 'never';
}

interface Match extends Scored {
  /** The distance from the center, in meters. */
  readonly distance: number;
}

const details = ['WITHDIST', 'WITHHASH', 'WITHCOORD'];

function parseCircle(search: Search, [radius = none, unit = none]: Request): void {
  const length = parseFloatArgument(radius, 'ERR need numeric radius');
  if (length < 0) throw new RedisError('ERR radius cannot be negative');
  search.unit = parseUnit(unit);
  search.shape = { kind: 'circle', radius: length * search.unit };
}

function parseBox(search: Search, [across = none, along = none, unit = none]: Request): void {
  const width = parseFloatArgument(across, 'ERR need numeric width');
  const height = parseFloatArgument(along, 'ERR need numeric height');
  if (width < 0 || height < 0) throw new RedisError('ERR height or width cannot be negative');
  search.unit = parseUnit(unit);
  search.shape = { kind: 'box', width: width * search.unit, height: height * search.unit };
}

/** `args` begins after the source key. */
function parseSearch({ name, fixed, store }: Syntax, args: Request): Search {
  const search: Search = {
    center: null,
    shape: null,
    unit: 1,
    order: null,
    count: Infinity,
    flags: new Set(),
    target: null,
  };
  let at = 0;
  const take = (count: number): Request => {
    if (at + count > args.length) throw syntaxError();
    return args.slice(at, (at += count));
  };
  const next = (): Buffer => argument(args, at++);
  if (fixed !== 'none') {
    search.center = fixed === 'point' ? parsePoint(next(), next()) : next();
    parseCircle(search, take(2));
  }
  while (at < args.length) {
    const word = toKeyword(next());
    const isFree = fixed === 'none';
    const hasMember = Buffer.isBuffer(search.center);
    if (details.includes(word) || word === 'ANY' || (word === 'STOREDIST' && store === 'first')) search.flags.add(word);
    else if (word === 'ASC' || word === 'DESC') search.order = word;
    else if (word === 'COUNT') {
      search.count = parseIntegerArgument(next());
      if (search.count <= 0) throw new RedisError('ERR COUNT must be > 0');
    } else if ((word === 'STORE' || word === 'STOREDIST') && store === 'option') {
      search.target = next();
      search.flags.delete('STOREDIST');
      if (word === 'STOREDIST') search.flags.add(word);
    } else if (word === 'FROMMEMBER' && isFree && (search.center === null || hasMember)) search.center = next();
    else if (word === 'FROMLONLAT' && isFree && !hasMember) search.center = parsePoint(next(), next());
    else if (word === 'BYRADIUS' && isFree && search.shape?.kind !== 'box') parseCircle(search, take(2));
    else if (word === 'BYBOX' && isFree && search.shape?.kind !== 'circle') parseBox(search, take(3));
    else throw syntaxError();
  }
  if ((store === 'first' || search.target !== null) && details.some((word) => search.flags.has(word))) {
    const subject = store === 'first' ? name : 'STORE option in GEORADIUS';
    throw new RedisError(`ERR ${subject} is not compatible with WITHDIST, WITHHASH and WITHCOORD options`);
  }
  return search;
}

async function locateCenter(set: SortedSet, center: GeoPoint | Buffer): Promise<GeoPoint> {
  if (!Buffer.isBuffer(center)) return center;
  const [score = null] = await set.scores([center]);
  if (score === null) throw new RedisError('ERR could not decode requested zset member');
  return decodePoint(score);
}

async function* scanShape(set: SortedSet, shape: GeoShape, center: GeoPoint): AsyncGenerator<Match, void, undefined> {
  for (const { min, end } of coverShape(shape, center)) {
    for await (const { name, score } of set.inOrder({ start: encodeScore(min), end: encodeScore(end) })) {
      const distance = measureWithin(shape, center, decodePoint(score));
      if (distance !== null) yield { name, score, distance };
    }
  }
}

/** Applies the order and the count of a search to its matches. */
async function select(keys: Keys, matches: AsyncIterable<Match>, { order, count, flags }: Search): Promise<Match[]> {
  const isAny = flags.has('ANY');
  const sign = order === 'DESC' ? -1 : 1;
  const keepBest = async (all: readonly Match[]): Promise<Match[]> => {
    const compare = (one: Match, other: Match): number => sign * (one.distance - other.distance);
    return (await sortPaced(all, compare, () => keys.pace())).slice(0, count);
  };
  let found: Match[] = [];
  let retainedMax = 0;
  for await (const match of matches) {
    if (found.push(match) > retainedMax) {
      retainedMax = found.length;
      keys.tx.memory.add(match.name);
    }
    if (isAny && found.length === count) break;
    // With COUNT, the memory depends on the count instead of the size of the area.
    if (found.length >= 2 * count + scannedRowsMax) found = await keepBest(found);
  }
  return order !== null || (count !== Infinity && !isAny) ? keepBest(found) : found;
}

function describeMatch({ name, score, distance }: Match, { flags, unit }: Search): Reply {
  const reply: Reply[] = [name];
  if (flags.has('WITHDIST')) reply.push(formatDistance(distance / unit));
  if (flags.has('WITHHASH')) reply.push(Math.trunc(score));
  if (flags.has('WITHCOORD')) reply.push(formatPoint(decodePoint(score)));
  return reply.length === 1 ? name : reply;
}

async function runSearch(keys: Keys, syntax: Syntax, args: Request): Promise<Reply> {
  const sourceAt = syntax.store === 'first' ? 1 : 0;
  const set = await SortedSet.open(keys, argument(args, sourceAt));
  const search = parseSearch(syntax, args.slice(sourceAt + 1));
  const { shape, flags, unit } = search;
  const center = search.center !== null && set.size > 0 ? await locateCenter(set, search.center) : null;
  const name = syntax.name.toLowerCase();
  if (search.center === null) {
    throw new RedisError(`ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for ${name}`);
  }
  if (shape === null) throw new RedisError(`ERR exactly one of BYRADIUS and BYBOX can be specified for ${name}`);
  if (flags.has('ANY') && search.count === Infinity)
    throw new RedisError('ERR the ANY argument requires COUNT argument');
  const matches = center === null ? [] : await select(keys, scanShape(set, shape, center), search);
  const target = syntax.store === 'first' ? argument(args, 0) : search.target;
  if (target !== null) {
    const byDistance = (match: Match): Scored => ({ name: match.name, score: match.distance / unit });
    return storeScored(keys, target, flags.has('STOREDIST') ? matches.map(byDistance) : matches);
  }
  const replies: Reply[] = [];
  await keys.forEachPaced(matches, (match) => replies.push(describeMatch(match, search)));
  return replies;
}

/** Extracts the keys of GEORADIUS and GEORADIUSBYMEMBER. The command itself reports invalid options. */
function findRadiusKeys(args: Request, optionsAt: number): readonly Buffer[] {
  let target: Request = [];
  for (let at = optionsAt; at < args.length; at++) {
    if (['STORE', 'STOREDIST'].includes(toKeyword(args[at]))) target = args.slice(++at, at + 1);
  }
  return [argument(args, 0), ...target];
}

function defineSearch(name: string, arity: number, fixed: Syntax['fixed'], store: Syntax['store']): Commands {
  const keyPositions: Readonly<Record<Syntax['store'], RedisCommand['keys']>> = {
    option: (args) => findRadiusKeys(args, -arity - 1),
    first: firstTwoAreKeys,
    never: firstIsKey,
  };
  const run: RedisCommand['run'] = (keys, args) => runSearch(keys, { name, fixed, store }, args);
  return { [name]: { arity, keys: keyPositions[store], access: store === 'never' ? 'read' : 'both', run } };
}

/** The geo commands that search an area. */
export const geoSearchCommands: Commands = {
  ...defineSearch('GEOSEARCH', -7, 'none', 'never'),
  ...defineSearch('GEOSEARCHSTORE', -8, 'none', 'first'),
  ...defineSearch('GEORADIUS', -6, 'point', 'option'),
  ...defineSearch('GEORADIUS_RO', -6, 'point', 'never'),
  ...defineSearch('GEORADIUSBYMEMBER', -5, 'member', 'option'),
  ...defineSearch('GEORADIUSBYMEMBER_RO', -5, 'member', 'never'),
};
