/**
 * Positions on the Earth as the scores of a sorted set, with the grid and the constants of Redis. A score
 * interleaves 26 bits of the longitude with 26 bits of the latitude. Every cell of a coarser grid is
 * therefore one range of scores.
 */
export interface GeoPoint {
  readonly longitude: number;
  readonly latitude: number;
}

/** A circle, or a rectangle that is aligned with the meridians. Lengths are in meters. */
export type GeoShape =
  | { readonly kind: 'circle'; readonly radius: number }
  | { readonly kind: 'box'; readonly width: number; readonly height: number };

/** The scores from `min` up to but excluding `end`. */
export interface GeoScoreRange {
  readonly min: number;
  readonly end: number;
}

const longitudeMax = 180;
/** The bound of the Web Mercator projection. */
const latitudeMax = 85.05112878;
const finestLevel = 26;
const earthRadius = 6372797.560856;
const halfEquator = 20037726.37;
const radiansPerDegree = Math.PI / 180;

export function isValidPoint({ longitude, latitude }: GeoPoint): boolean {
  return Math.abs(longitude) <= longitudeMax && Math.abs(latitude) <= latitudeMax;
}

/** Returns the cell that holds a coordinate, on an axis from -max to max that has 2^level cells. */
function findCell(coordinate: number, max: number, level: number): number {
  return Math.floor(((coordinate + max) / (2 * max)) * 2 ** level);
}

/** Returns the coordinate at which a cell begins. */
function findEdge(cell: number, max: number, level: number): number {
  return -max + (cell / 2 ** level) * (2 * max);
}

/** A coordinate at the upper bound of its axis needs one more bit than the level has, as in Redis. */
function interleave(column: number, row: number): number {
  let hash = 0;
  for (let bit = finestLevel; bit >= 0; bit--) hash = 4 * hash + 2 * ((column >>> bit) & 1) + ((row >>> bit) & 1);
  return hash;
}

export function encodePoint({ longitude, latitude }: GeoPoint, bound = latitudeMax): number {
  return interleave(findCell(longitude, longitudeMax, finestLevel), findCell(latitude, bound, finestLevel));
}

/** Returns the center of the score's cell. */
export function decodePoint(score: number): GeoPoint {
  const [high, low] = [(score / 2 ** 32) >>> 0, score >>> 0];
  let [column, row] = [0, 0];
  for (let bit = 31; bit >= 0; bit--) {
    const pair = (bit < 16 ? low : high) >>> (2 * (bit % 16));
    column = 2 * column + ((pair >>> 1) & 1);
    row = 2 * row + (pair & 1);
  }
  const center = (cell: number, max: number): number =>
    Math.min((findEdge(cell, max, finestLevel) + findEdge(cell + 1, max, finestLevel)) / 2, max);
  return { longitude: center(column, longitudeMax), latitude: center(row, latitudeMax) };
}

/** Returns the standard geohash, whose latitudes reach the poles. Redis appends a zero to it. */
export function formatGeohash(point: GeoPoint): string {
  const hash = encodePoint(point, 90);
  const digit = (at: number): number => Math.floor(hash / 2 ** (2 * finestLevel - 5 * (at + 1))) % 32;
  return `${Array.from({ length: 10 }, (_, at) => '0123456789bcdefghjkmnpqrstuvwxyz'.charAt(digit(at))).join('')}0`;
}

/** Returns the great-circle distance in meters, by the haversine formula. */
export function measureDistance(one: GeoPoint, other: GeoPoint): number {
  const [from, to] = [one.latitude * radiansPerDegree, other.latitude * radiansPerDegree];
  const across = Math.sin((other.longitude * radiansPerDegree - one.longitude * radiansPerDegree) / 2);
  if (across === 0) return earthRadius * Math.abs(to - from);
  const along = Math.sin((to - from) / 2);
  const haversine = along * along + Math.cos(from) * Math.cos(to) * across * across;
  return 2 * earthRadius * Math.asin(Math.min(Math.sqrt(haversine), 1));
}

/** Returns the distance of a point from the center of a shape, or null if the point is outside. */
export function measureWithin(shape: GeoShape, center: GeoPoint, point: GeoPoint): number | null {
  const distance = measureDistance(center, point);
  if (shape.kind === 'circle') return distance <= shape.radius ? distance : null;
  const corner = { longitude: center.longitude, latitude: point.latitude };
  const isInside =
    measureDistance(corner, center) <= shape.height / 2 && measureDistance(corner, point) <= shape.width / 2;
  return isInside ? distance : null;
}

/** The columns and rows of a cell and its neighbors, in the order in which Redis returns unsorted results. */
const neighborhood = [
  [0, 0],
  [0, 1],
  [0, -1],
  [1, 0],
  [-1, 0],
  [1, 1],
  [-1, 1],
  [1, -1],
  [-1, -1],
] as const;

/** Returns the score ranges of up to nine cells that together cover a shape. */
export function coverShape(shape: GeoShape, center: GeoPoint): GeoScoreRange[] {
  const reach = measureReach(shape, center.latitude);
  for (let level = estimateLevel(shape, center.latitude); ; level--) {
    const cells = 2 ** level;
    const columns = findSpan(center.longitude, reach.longitude, longitudeMax, level);
    const rows = findSpan(center.latitude, reach.latitude, latitudeMax, level);
    // With two cells on each axis, a cell and its neighbors are the whole grid.
    if (level > 1 && Math.max(columns.before, columns.after, rows.before, rows.after) > 1) continue;
    const hashes = neighborhood
      .filter(([x, y]) => -x <= columns.before && x <= columns.after && -y <= rows.before && y <= rows.after)
      .map(([x, y]) => interleave((columns.cell + x + cells) % cells, (rows.cell + y + cells) % cells));
    const size = 4 ** (finestLevel - level);
    return [...new Set(hashes)].map((hash) => ({ min: hash * size, end: (hash + 1) * size }));
  }
}

/** Returns the cell of a coordinate, and how many cells an interval around it extends to each side. */
function findSpan(
  coordinate: number,
  reach: number,
  max: number,
  level: number,
): { readonly cell: number; readonly before: number; readonly after: number } {
  const cell = findCell(coordinate, max, level);
  return {
    cell,
    before: cell - findCell(coordinate - reach, max, level),
    after: findCell(coordinate + reach, max, level) - cell,
  };
}

/** Returns upper bounds, in degrees, on how far the points of a shape differ from its center. */
function measureReach(shape: GeoShape, latitude: number): GeoPoint {
  const [across, along] = shape.kind === 'circle' ? [shape.radius, shape.radius] : [shape.width / 2, shape.height / 2];
  const latitudeReach = Math.min(along / earthRadius / radiansPerDegree, 180);
  // A distance spans the most longitude on the parallel that is closest to a pole.
  const farthest = Math.min(Math.abs(latitude) + latitudeReach, latitudeMax) * radiansPerDegree;
  const sine = Math.sin(Math.min(across / earthRadius, Math.PI) / 2) / Math.cos(farthest);
  return { longitude: (2 * Math.asin(Math.min(sine, 1))) / radiansPerDegree, latitude: latitudeReach };
}

/** Returns the level of the grid at which Redis begins. It determines the order of unsorted results. */
function estimateLevel(shape: GeoShape, latitude: number): number {
  const radius = shape.kind === 'circle' ? shape.radius : Math.hypot(shape.width / 2, shape.height / 2);
  const doublings = Math.ceil(Math.log2(halfEquator / radius));
  const polarSteps = Math.abs(latitude) > 80 ? 2 : Math.abs(latitude) > 66 ? 1 : 0;
  return Math.min(Math.max(doublings - 1 - polarSteps, 1), finestLevel);
}
