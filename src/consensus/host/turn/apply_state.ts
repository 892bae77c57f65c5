/**
 * Where a group is in the apply loop. Its committed entries stay in its backlog until they are evaluated, and
 * new ones are appended in every state, so no entry can overtake an earlier one of its group.
 *
 * - `idle`: the backlog is empty.
 * - `deferred`: it has only client commands, and no local caller waits for them. It waits for the next tick.
 * - `queued`: it waits for a pass.
 * - `blocked`: its next entry waits for something outside the group, until MultiRaft.retryBlocked().
 * - `inPass`: the current pass has taken its first entries. This state does not outlast the pass's call.
 * - `reading`: those entries belong to a suspended pass, which reads their uncached values.
 * - `throttled`: they need uncached values, but too many passes are suspended. It waits for one to resume.
 */
export type ApplyState = 'idle' | 'deferred' | 'queued' | 'blocked' | 'inPass' | 'reading' | 'throttled';

/** The states that may follow each state. */
export const nextApplyStates: Readonly<Record<ApplyState, readonly ApplyState[]>> = {
  idle: ['deferred', 'queued'],
  deferred: ['queued'],
  queued: ['inPass', 'blocked'],
  blocked: ['queued'],
  inPass: ['idle', 'queued', 'reading', 'throttled'],
  reading: ['inPass', 'queued'],
  throttled: ['queued'],
};
