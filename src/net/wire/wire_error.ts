/** Malformed bytes. It is the only error that the decoders in this directory throw. */
export class WireError extends Error {
  override readonly name = 'WireError';
}
