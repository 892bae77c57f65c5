import type { Decoder } from './decoder.js';
import { diskDecoders } from './disk_decoders.js';
import { frontendDecoders } from './frontend_decoders.js';
import { textDecoders } from './text_decoders.js';
import { wireDecoders } from './wire_decoders.js';

/** Every function that decodes bytes from outside the process. */
export const allDecoders: readonly Decoder[] = [...wireDecoders, ...diskDecoders, ...textDecoders, ...frontendDecoders];
