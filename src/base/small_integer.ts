/**
 * Returns the same number, represented as a V8 small integer if it fits.
 *
 * A number from a Float64Array, from readDoubleBE or from arithmetic beyond 32 bits is a boxed float even if
 * its value is 3. Storing one in a field changes the hidden class of all objects of that shape. V8 then
 * discards the optimized code and migrates each old object when it is next read. Code that decodes terms, ids
 * and indexes therefore passes them through this function.
 */
export function smallInteger(value: number): number {
  const small = value | 0;
  return small === value ? small : value;
}
