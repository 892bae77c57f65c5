/**
 * Directory format 1, which the preview of 0.1.0 wrote. This folder has what differs from the current format.
 * Only salvage reads it.
 */
import type { DirectoryFormat, OldDirectories } from '../../tools/salvage/directory_format.js';
import { checkEngineLocks } from '../upgrade/old_directories.js';
import { format1LogVersion, format1SegmentSeed } from './codec.js';
import { isFormat1Identity } from './identity.js';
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

export const oldDirectories: OldDirectories = {
  format: format1,
  hasFormat: isFormat1Identity,
  checkStopped: checkEngineLocks,
};
