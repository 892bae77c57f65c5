import type { CopyView } from '../../model/dashboard_responses.js';
import { bytes, duration, plural } from './format.js';
import { Fragment, h, type VNode } from './vendor/preact.js';

/** Shows the bytes that a move, a drain, a policy or balancing has copied, with the rate and the time left. */
export function Copied({ progress }: { progress: CopyView | null | undefined }): VNode {
  if (progress === null || progress === undefined) return <>–</>;
  const { state, copiedBytes, totalBytes, bytesPerS, remainingMs, restarts, estimated } = progress;
  const copied = `${estimated ? 'about ' : ''}${bytes(copiedBytes)}`;
  if (state === 'done') return <>{copied}</>;
  if (estimated && copiedBytes === 0) return <>{`${bytes(totalBytes)} to copy, progress not reported`}</>;
  const activity = state === 'installing' ? state : `${bytes(Math.round(bytesPerS ?? 0))}/s`;
  const pace = remainingMs === null ? state : `${activity}, ${duration(remainingMs)} left`;
  return (
    <div class={`copied ${state}`}>
      <progress aria-label="Copied" max={Math.max(1, totalBytes)} value={copiedBytes} />
      <div>{`${copied} of ${bytes(totalBytes)}`}</div>
      <div class="pace">{restarts === 0 ? pace : `${pace}, ${plural(restarts, 'restart')}`}</div>
    </div>
  );
}
