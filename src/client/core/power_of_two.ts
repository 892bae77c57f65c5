/**
 * Approximates 2 to the power of `exponent`, to within 3% between -1.5 and 1.5. The result is positive and
 * increases with the exponent everywhere.
 *
 * It uses only operations that IEEE 754 defines exactly. The last bit of a fractional power differs between
 * versions of Node.js, which would give one seed of the simulator different traces.
 */
export function approximatePowerOfTwo(exponent: number): number {
  const x = Math.abs(exponent) * Math.LN2;
  const series = 1 + x + (x * x) / 2 + (x * x * x) / 6;
  return exponent < 0 ? 1 / series : series;
}
