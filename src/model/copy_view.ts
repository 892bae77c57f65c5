import { type CopyProgress, CopyState } from '../gen/skerry/v1/admin.js';
import type { CopyView } from './dashboard_responses.js';

/** Converts the progress of copies to the JSON of the command line and the dashboard. */
export function toCopyView(progress: CopyProgress): CopyView {
  const { copiedBytes, totalBytes, bytesPerS = null, remainingMs = null, restarts, estimated } = progress;
  const [name = 'unknown'] = Object.entries(CopyState).find(([, value]) => value === progress.state) ?? [];
  return { state: name.toLowerCase(), copiedBytes, totalBytes, bytesPerS, remainingMs, restarts, estimated };
}
