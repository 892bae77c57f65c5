import {
  decodePoint,
  encodePoint,
  formatGeohash,
  type GeoPoint,
  isValidPoint,
  measureDistance,
} from '../algorithms/geohash.js';
import type { Keys } from '../data/keys.js';
import { type Scored, SortedSet } from '../data/sorted_set.js';
import { Double, noArray, RedisError, type Reply, syntaxError } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type Commands, none, onKey, toKeyword } from './command.js';
import { parseFloatArgument } from './numbers.js';
import { addElements } from './sorted_sets.js';

/** @throws RedisError */
export function parsePoint(longitude: Buffer, latitude: Buffer): GeoPoint {
  const point = { longitude: parseFloatArgument(longitude), latitude: parseFloatArgument(latitude) };
  if (isValidPoint(point)) return point;
  const format = (value: number): string => (Number.isFinite(value) ? value.toFixed(6) : new Double(value).plain);
  throw new RedisError(`ERR invalid longitude,latitude pair ${format(point.longitude)},${format(point.latitude)}`);
}

const metersPerUnit: Readonly<Record<string, number>> = { M: 1, KM: 1000, FT: 0.3048, MI: 1609.34 };

/** Returns the unit's length in meters. */
export function parseUnit(text: Buffer): number {
  const meters = metersPerUnit[toKeyword(text)];
  if (meters === undefined) throw new RedisError('ERR unsupported unit provided. please use M, KM, FT, MI');
  return meters;
}

/** A double with the 17 decimal places that Redis 7 prints for a coordinate. */
class Coordinate extends Double {
  override get plain(): string {
    return this.content.toFixed(17).replace(/\.?0+$/, '');
  }
}

export function formatPoint({ longitude, latitude }: GeoPoint): Reply {
  return [new Coordinate(longitude), new Coordinate(latitude)];
}

export function formatDistance(distance: number): Reply {
  return distance.toFixed(4);
}

async function add(keys: Keys, [key = none, ...args]: Request): Promise<Reply> {
  const words = new Set<string>();
  let from = 0;
  for (; ['NX', 'XX', 'CH'].includes(toKeyword(args[from])); from++) words.add(toKeyword(args[from]));
  const count = (args.length - from) / 3;
  if (!Number.isInteger(count) || count === 0 || (words.has('NX') && words.has('XX'))) throw syntaxError();
  const elements: Scored[] = [];
  const positions = Array.from({ length: count }, (_, at) => from + 3 * at);
  await keys.forEachPaced(positions, (at) => {
    const point = parsePoint(argument(args, at), argument(args, at + 1));
    elements.push({ name: argument(args, at + 2), score: encodePoint(point) });
  });
  return addElements(keys, key, { words, elements });
}

/** Returns the positions of members, with null for those that do not exist. */
async function readPoints(keys: Keys, [key = none, ...names]: Request): Promise<(GeoPoint | null)[]> {
  const scores = await (await SortedSet.open(keys, key)).scores(names);
  const points: (GeoPoint | null)[] = [];
  await keys.forEachPaced(scores, (score) => points.push(score === null ? null : decodePoint(score)));
  return points;
}

async function describeMembers(keys: Keys, args: Request, describe: (point: GeoPoint | null) => Reply): Promise<Reply> {
  const replies: Reply[] = [];
  await keys.forEachPaced(await readPoints(keys, args), (point) => replies.push(describe(point)));
  return replies;
}

async function distance(keys: Keys, args: Request): Promise<Reply> {
  if (args.length > 4) throw syntaxError();
  const unit = args[3] === undefined ? 1 : parseUnit(args[3]);
  const [one = null, other = null] = await readPoints(keys, args.slice(0, 3));
  return one === null || other === null ? null : formatDistance(measureDistance(one, other) / unit);
}

/** The geo commands on single members. A geospatial index is a sorted set (algorithms/geohash.ts). */
export const geoCommands: Commands = {
  GEOADD: onKey('both', -5, add),
  GEODIST: onKey('read', -4, distance),
  GEOPOS: onKey('read', -2, (keys, args) =>
    describeMembers(keys, args, (point) => (point === null ? noArray : formatPoint(point))),
  ),
  GEOHASH: onKey('read', -2, (keys, args) => describeMembers(keys, args, (point) => point && formatGeohash(point))),
};
