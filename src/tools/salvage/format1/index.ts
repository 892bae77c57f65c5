/**
 * Directory format 1, which the preview of 0.1.0 wrote. This folder has what differs from the current format.
 * Only salvage reads it.
 */
import type { DirectoryFormat } from '../directory_format.js';
import { format1LogVersion, format1SegmentSeed } from './codec.js';
import { decodeFormat1PlacementEntry } from './placement_commands.js';
import { convertRedoRecord } from './redo_record.js';
import { Format1Store } from './store_format.js';

export const format1: DirectoryFormat = {
  logVersion: format1LogVersion,
  segmentSeed: format1SegmentSeed,
  prepareEngine: convertRedoRecord,
  decodePlacementEntry: decodeFormat1PlacementEntry,
  createStoreFormat: () => new Format1Store(),
};
