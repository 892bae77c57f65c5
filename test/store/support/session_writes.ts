import type { SessionTable, SessionWrite } from '../../../store/shard/session_table.js';

/** The first attempt of a write, as a session table sees it. */
export function first(sessionId: number, sequence: number, ackedBelow = 0): SessionWrite {
  return { sessionId, sequence, ackedBelow, retry: false, partOf: [] };
}

/** Another attempt, of a write or of a part of a larger one. */
export function retry(sessionId: number, sequence: number, partOf: readonly number[] = []): SessionWrite {
  return { ...first(sessionId, sequence), retry: true, partOf };
}

/** A retry whose first attempt is young. */
export function recent(sessionId: number, sequence: number): SessionWrite {
  return { ...retry(sessionId, sequence), isRecent: true };
}

/** How many sessions a table remembers. */
export function sessionsIn(table: SessionTable): number {
  return [...table.rows()].length;
}

/** The result of an applied write. */
export const took = { revision: 1, findings: [] };
