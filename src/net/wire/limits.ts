import { commandOpsMax, frameBytesMax, scanRowsMax } from '../../base/limits.js';
import { assert } from '../../base/assert.js';

/** Bytes that the longest varint of a 64-bit field takes (10 groups of 7 bits). */
export const varintBytesMax = 10;
/**
 * Elements of repeated fields in one frame, nested ones included. A decoded element takes about fifty times
 * its two bytes. So without this limit a hostile frame of the largest size could take gigabytes.
 */
export const frameItemsMax = 1_048_576;

/** The size of a message for the generated decoders, which do not limit the number of elements. */
export const generatedBytesMax = 256 * 1024;

/**
 * Operations per client frame. An operation can be as small as two bytes but always needs a response, if only
 * an error. Clients send many small frames.
 */
export const frameOpsMax = 8_192;

assert(commandOpsMax * 16 <= frameItemsMax, 'a frame has room for many of the largest commands');
assert(scanRowsMax * 2 <= frameItemsMax, 'the largest page can be decoded');
assert(frameItemsMax * 2 <= frameBytesMax, 'the limit on elements is reached before the limit on bytes, or never');
