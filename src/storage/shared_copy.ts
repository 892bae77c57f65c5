/** Below this size, the call into Node.js costs more than it saves. */
const nativeBytesMin = 512;

/**
 * Copies bytes into or out of shared memory. set() moves those one at a time unless both sides are aligned,
 * whereas fill() uses memcpy.
 */
export function copyShared(source: Buffer, target: Buffer, at: number): void {
  if (source.length >= nativeBytesMin) target.fill(source, at, at + source.length);
  else target.set(source, at);
}
