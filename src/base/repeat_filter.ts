import { BoundedMap } from './bounded_map.js';
import { repeatedLogMs, repeatedProblemsMax } from './limits.js';

/** Keeps a problem that is retried many times per second from flooding the log. */
export class RepeatFilter {
  readonly #loggedAtMs = new BoundedMap<string, number>(repeatedProblemsMax);

  /** Whether to log the problem now. That is true for a new one, and then once in every `repeatedLogMs`. */
  admit(problem: string, nowMs: number): boolean {
    if (nowMs - (this.#loggedAtMs.get(problem) ?? -Infinity) < repeatedLogMs) return false;
    this.#loggedAtMs.set(problem, nowMs);
    return true;
  }
}
