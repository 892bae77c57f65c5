import type { Prng } from '../../../../src/base/prng.js';
import { pick } from './grammar.js';

/** What the arguments of a command depend on. */
export interface ArgumentContext {
  readonly random: Prng;
  /** The number of elements in the largest collection at the start of the episode. */
  readonly size: number;
  /** Returns a number that grows with every call, for stream ids. */
  readonly next: () => number;
}

/** One kind of argument. */
export interface ArgumentKind {
  readonly usual: (context: ArgumentContext) => string | readonly string[];
  /** Boundary values, valid or not. */
  readonly edges?: readonly string[];
}

const words = (text: string): string[] => text.split(' ');
const oneOf =
  (text: string) =>
  ({ random }: ArgumentContext): string =>
    pick(random, words(text));

const int64Edges = words('9223372036854775807 -9223372036854775808 -9223372036854775807 9223372036854775808');
const notIntegers = ['', 'x', '1.5', '+1', '01', '-0', ' 1', '1 ', '1e2'];
const integerEdges = [...words('0 -1 2147483648 -2147483649'), ...int64Edges, ...notIntegers];
const floatEdges = [
  ...words('inf -inf +inf Infinity nan -0 .5 5. +1 1e3 1E-3 0.1 1e-7 1e17 1e21 123456789012345678 9007199254740993'),
  ...words('1.7976931348623157e308 1e400 -1e400 1e-400 5e-324 0x10 1e . x'),
  ...['', ' 1', '1 '],
];
const textEdges = ['', ' ', '\0', 'a\0b', '\r\n', '\xff', '\xff\xff', '\xc3\xa9', 'x'.repeat(300), '-0', '007', '1.5'];
const idMax = '18446744073709551615';
const idEdges = words(`0 0-0 0-1 - + $ > x 1- -1 1-x 1-1-1 01-01 ${idMax} 1-${idMax} ${idMax}-${idMax} ${idMax}0`);

/** A position in a collection. It is often near an end, or near a multiple of a page size. */
function position({ random, size }: ArgumentContext): number {
  const near = pick(random, [0, 0, size, random.int(0, size), ...[128, 1_000, 4_096].filter((page) => page < size)]);
  return Math.max(near + random.int(-2, 3), 0);
}

/** The names sort in the order of their numbers. */
export const memberAt = (at: number): string => `m${String(at).padStart(5, '0')}`;
const member = (context: ArgumentContext): string =>
  context.random.chance(0.15) ? String(context.random.int(-2, 5)) : memberAt(position(context));
const score = (context: ArgumentContext): string =>
  String(Math.floor(position(context) / 2) + pick(context.random, [0, 0, 0, 0.5, -3]));
const id = (context: ArgumentContext): string => `${position(context)}${pick(context.random, ['', '-0', '-1', '-1'])}`;

/** A run of consecutive members, each expanded to the words that a command needs. */
function run(wordsFor: (name: string, at: number) => readonly string[]): ArgumentKind {
  return {
    usual: (context) => {
      const [from, count] = [position(context), Math.min(position(context) + 1, 3_000)];
      return Array.from({ length: count }, (_, at) => wordsFor(memberAt(from + at), from + at)).flat();
    },
  };
}

/**
 * Times are either in the past or hours ahead, so that no key expires during an episode. They are multiples
 * of `timeStepMs`, so that the replies of two servers can be rounded to the same value.
 */
export const timeStepMs = 10_000_000;

/**
 * A reply is such a multiple, or one plus or minus the current time. Two servers never reply at the same
 * time, so the point at which the rounding flips is kept 20 minutes away from all three.
 */
const roundingShift = Math.abs((Date.now() % timeStepMs) / timeStepMs - 0.5) < 0.125 ? 0.75 : 0.5;
export const toTimeSteps = (ms: number): number => Math.floor(ms / timeStepMs + roundingShift);

function time(unitMs: number, fromMs: number): ArgumentKind {
  return {
    usual: ({ random, next }) => String((fromMs + (random.int(1, 9) * 1_000 + next()) * timeStepMs) / unitMs),
    edges: [...words(fromMs === 0 ? '0 -1' : '0 -1 1'), ...int64Edges, ...notIntegers],
  };
}
const year2100Ms = 4_102_440_000_000;

export const argumentKinds: Readonly<Record<string, ArgumentKind>> = {
  value: { usual: oneOf('a b hello 0 1 -5 12 2.5 ohmytext mynewtext'), edges: [...textEdges, ...int64Edges] },
  member: { usual: member, edges: textEdges },
  members: run((name) => [name]),
  fields: run((name, at) => [name, String(at)]),
  scoredMembers: run((name, at) => [String(at % 700), name]),
  integer: { usual: ({ random }) => String(random.int(-9, 9)), edges: integerEdges },
  // These are exact in binary and in decimal.
  increment: { usual: oneOf('1 -1 0.5 -2.25 1e2 0 3.0'), edges: ['inf', '-inf', 'nan', 'x', '', ' 1', '+1', '.5'] },
  index: {
    usual: (context) => String(context.random.chance(0.4) ? -1 - position(context) : position(context)),
    edges: integerEdges,
  },
  count: { usual: (context) => String(position(context)), edges: integerEdges },
  // A negative count allows repeats, so a huge one would ask for a huge reply.
  draws: { usual: (context) => String(position(context) - 3), edges: ['9223372036854775807', ...notIntegers] },
  offset: { usual: oneOf('0 1 2 7 8 9 31 100 5000'), edges: ['-1', '4294967296', ...int64Edges, ...notIntegers] },
  bit: { usual: oneOf('0 1'), edges: words('2 -1 x') },
  bitType: { usual: oneOf('u1 i1 u4 i5 u8 i8 i16 u31 i32 u63 i64'), edges: words('u64 i65 i0 x8 u I8') },
  bitOffset: { usual: oneOf('0 1 7 13 100 #0 #1 #3'), edges: words('-1 #-1 # x 4294967296') },
  score: { usual: score, edges: floatEdges },
  weight: { usual: oneOf('1 2 -1 0 0.5'), edges: words('inf -inf nan x 1e400') },
  scoreBound: {
    usual: (context) => pick(context.random, ['-inf', '+inf', score(context), score(context), `(${score(context)}`]),
    edges: [...floatEdges, ...words('( (inf (-inf ((1 [1 (nan')],
  },
  nameBound: {
    usual: (context) => pick(context.random, ['-', '+', `[${member(context)}`, `(${member(context)}`]),
    edges: ['', '[', '(', 'a', '+a', '--', '[\xff', '(\0', '[m'],
  },
  pattern: {
    usual: oneOf('* m* *1 *:a m0000? [lh]* *[^a] m000[0-1]*'),
    edges: ['', '[', '\\', '[a-', '[z-a]*', '**?'],
  },
  cursor: { usual: () => '0', edges: ['x', '1.5', `${idMax}0`] },
  seconds: time(1_000, 0),
  milliseconds: time(1, 0),
  unixSeconds: time(1_000, year2100Ms),
  unixMilliseconds: time(1, year2100Ms),
  timeout: { usual: () => '0.002', edges: ['-1', 'x', '', 'inf', 'nan', '1e400'] },
  timeoutMs: { usual: () => '2', edges: ['-1', 'x', '0.5', '9223372036854775807'] },
  database: { usual: oneOf('0 0 1'), edges: words('16 -1 x 4294967296') },
  id: { usual: id, edges: idEdges },
  idBound: {
    usual: (context) => pick(context.random, ['-', '+', id(context), id(context), `(${id(context)}`]),
    edges: [...idEdges, ...idEdges.map((edge) => `(${edge}`)],
  },
  // `*` is left out because it depends on the clock.
  newId: {
    usual: ({ random, size, next }) => `${size + Math.floor(next() / 3)}${pick(random, ['', '-*', '-*', '-5'])}`,
    edges: [...idEdges, '0-*', '1-*', '*-1'],
  },
  group: { usual: oneOf('g1 g1 g1 g2'), edges: ['', 'other'] },
  consumer: { usual: oneOf('c1 c2 c3'), edges: ['', '\xff'] },
  idle: { usual: oneOf('0 0 0 100000000'), edges: ['-1', 'x'] },
  longitude: { usual: ({ random }) => (10 + random.random() * 5).toFixed(6), edges: words('180 -180 180.1 0 x nan') },
  latitude: {
    usual: ({ random }) => (40 + random.random() * 5).toFixed(6),
    edges: words('85.05112878 -85.05112878 85.06 0 x inf'),
  },
  distance: { usual: oneOf('1 50 200 500 100000'), edges: words('0 -1 x') },
  unit: { usual: oneOf('km km m mi ft KM'), edges: ['yd', ''] },
  json: {
    usual: ({ random }) =>
      pick(random, ['[1,2.5,"a"]', '{"a":[true,null]}', '{}', '[]', '"\\u00e9\\/"', '1e15', '0.1']),
    edges: [
      '',
      '[1,',
      '{"a"}',
      'nul',
      '"\\\\u00e9 \xc3\xa9"',
      '[1,null,2]',
      '123456789012345678',
      '-0',
      '"\\ud83d\\ude00"',
      '"\x7f\xff"',
    ],
  },
  structFormat: { usual: oneOf('b B >h <H >i4 <I3 >l d >f !4bi4 s c1 Bx'), edges: words('i0 i33 q !3i c0') },
  number: { usual: oneOf('0 1 -1 255 256 65536 -129 2.5 -2.5 2147483648 4294967297 1e15 0.1 1e-5') },
};
