/*
 * A coverage mark names a rare branch, so that a test can show that it took that branch. Without marks, a
 * simulator seed that no longer reaches its bug still passes. Every name is listed in test/sim/marks.ts.
 *
 * Nothing observes the marks in production, where a mark costs one comparison. Marks never affect behavior.
 */

let observer: ((name: string) => void) | null = null;

/** `name` must be a string literal, and no other place may use it. */
export function markReached(name: string): void {
  observer?.(name);
}

/** Sets the only observer of the marks in this process, or removes it. */
export function observeMarks(next: ((name: string) => void) | null): void {
  observer = next;
}
