import { type CopyProgress, CopyState } from '../gen/skerry/v1/admin.js';
import type { CopyView } from './dashboard_responses.js';
import { toEnumName } from './enum_names.js';

/** Converts the progress of copies to the JSON of the command line and the dashboard. */
export function toCopyView(progress: Omit<CopyProgress, 'state'> & { state: CopyState | string }): CopyView {
  const { copiedBytes, totalBytes, bytesPerS = null, remainingMs = null, restarts, estimated } = progress;
  const state = typeof progress.state === 'string' ? progress.state : toEnumName(CopyState, progress.state);
  return { state, copiedBytes, totalBytes, bytesPerS, remainingMs, restarts, estimated };
}
