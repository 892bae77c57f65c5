/**
 * The hook through which salvage reads directory format 1, which the preview of 0.1.0 wrote. format1/ has
 * what differs from the current format. No server imports this file.
 */
import type { DirectoryFormat } from '../tools/salvage/directory_format.js';
import { format1LogVersion, format1SegmentSeed } from './format1/codec.js';
import { decodeFormat1PlacementEntry } from './format1/placement_commands.js';
import { convertRedoRecord } from './format1/redo_record.js';
import { Format1Store } from './format1/store_format.js';

export const format1: DirectoryFormat = {
  logVersion: format1LogVersion,
  segmentSeed: format1SegmentSeed,
  prepareEngine: convertRedoRecord,
  decodePlacementEntry: decodeFormat1PlacementEntry,
  createStoreFormat: () => new Format1Store(),
};
