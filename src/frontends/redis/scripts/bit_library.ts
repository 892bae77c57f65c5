import { LuaError, type LuaFunction, type LuaValue } from './lua_value.js';

const scratch = new DataView(new ArrayBuffer(8));
/** Adding this to a double rounds it to an integer, with ties to even, and leaves that in the lowest bits. */
const integerShift = 2 ** 52 + 2 ** 51;

/** Converts a number of any size, or a string that contains one, to a signed 32-bit integer. */
function toBits(value: LuaValue): number {
  const number = typeof value === 'string' && value.trim() !== '' ? Number(value) : value;
  const isNumber = typeof value === 'number' || !Number.isNaN(number);
  if (typeof number !== 'number' || !isNumber) throw new LuaError('bad argument #1 (number expected)');
  scratch.setFloat64(0, number + integerShift);
  return scratch.getInt32(4);
}

const several =
  (combine: (a: number, b: number) => number): LuaFunction =>
  (args) => [args.map(toBits).reduce(combine)];

const shift =
  (move: (bits: number, by: number) => number): LuaFunction =>
  ([value, by]) => [move(toBits(value), toBits(by) & 31) | 0];

function hex([value, wanted]: readonly LuaValue[]): LuaValue[] {
  const count = wanted === undefined ? 8 : toBits(wanted);
  const text = (toBits(value) >>> 0).toString(16).padStart(8, '0');
  const shown = text.slice(-Math.min(Math.abs(count), 8));
  return [count === 0 ? '' : count < 0 ? shown.toUpperCase() : shown];
}

function swap(bits: number): number {
  const bytes = Buffer.allocUnsafe(4);
  bytes.writeInt32BE(bits);
  return bytes.readInt32LE();
}

/** `bit` (LuaBitOp). */
export const bitLibrary = {
  tobit: (([value]) => [toBits(value)]) satisfies LuaFunction,
  bnot: (([value]) => [~toBits(value)]) satisfies LuaFunction,
  band: several((a, b) => a & b),
  bor: several((a, b) => a | b),
  bxor: several((a, b) => a ^ b),
  lshift: shift((bits, by) => bits << by),
  rshift: shift((bits, by) => bits >>> by),
  arshift: shift((bits, by) => bits >> by),
  rol: shift((bits, by) => (bits << by) | (bits >>> (32 - by))),
  ror: shift((bits, by) => (bits >>> by) | (bits << (32 - by))),
  bswap: (([value]) => [swap(toBits(value))]) satisfies LuaFunction,
  tohex: hex satisfies LuaFunction,
};
