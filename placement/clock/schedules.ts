import type { Schedule as ScheduleStatus } from '../../src/gen/skerry/v1/admin.js';
import { type CronMatcher, cronMatcher, cronProblem, nextRunWallMs } from './cron.js';

/** A period in which balancing is allowed. It begins at each match of a cron expression. */
export interface BalanceWindow {
  /** Five fields, in the server's time zone: minute, hour, day of month, month, day of week. */
  readonly start: string;
  readonly minutes: number;
}

const minuteMs = 60_000;
/** One day. A longer window would always be open. */
const windowMinutesMax = 24 * 60;

/** Validates a window. Returns a message for the configuration error, or null if it is valid. */
export function windowProblem({ start, minutes }: BalanceWindow): string | null {
  const problem = cronProblem(start);
  if (problem !== null) return problem;
  if (Number.isInteger(minutes) && minutes >= 1 && minutes <= windowMinutesMax) return null;
  return `a balance window must last 1 to ${windowMinutesMax} minutes, not ${minutes}`;
}

/** An activity that begins at each match of a cron expression. It is evaluated once per minute. */
class Schedule {
  readonly cron: string;
  /** The duration of the activity, or 0 if it only has a start time. */
  readonly minutes: number;
  readonly #matcher: CronMatcher;
  #minute = -1;
  #open = false;
  /** The next run. It is cached, because the search is slow for an expression that rarely matches. */
  #next = { afterMs: 0, atMs: 0 as number | null };

  constructor(cron: string, minutes: number) {
    this.cron = cron;
    this.minutes = minutes;
    this.#matcher = cronMatcher(cron);
  }

  /** Returns true on the first call in a matching minute. */
  begins(wallMs: number): boolean {
    return this.#isNewMinute(wallMs) && this.#matches(0);
  }

  /** Also checks earlier minutes, so that it finds a window that opened before this process started. */
  isOpen(wallMs: number): boolean {
    if (this.#isNewMinute(wallMs))
      this.#open = Array.from({ length: this.minutes }).some((_, back) => this.#matches(back));
    return this.#open;
  }

  /** Returns null if there is no run within four years. */
  nextRunWallMs(wallMs: number): number | null {
    const { afterMs, atMs } = this.#next;
    const holds = wallMs >= afterMs && (atMs === null || wallMs < atMs);
    if (!holds) this.#next = { afterMs: wallMs, atMs: nextRunWallMs(this.cron, wallMs) };
    return this.#next.atMs;
  }

  #isNewMinute(wallMs: number): boolean {
    const before = this.#minute;
    this.#minute = Math.floor(wallMs / minuteMs);
    return this.#minute !== before;
  }

  #matches(minutesAgo: number): boolean {
    return this.#matcher.match(new Date((this.#minute - minutesAgo) * minuteMs));
  }
}

/** The cron schedules of the placement leader: balance windows and the periodic scrub. */
export class Schedules {
  readonly #windows: readonly Schedule[];
  readonly #scrub: Schedule | null;

  /** The expressions must have passed cronProblem(). An empty `scrub` disables scheduled scrubs. */
  constructor(balanceWindows: readonly BalanceWindow[], scrub: string) {
    this.#windows = balanceWindows.map(({ start, minutes }) => new Schedule(start, minutes));
    this.#scrub = scrub.trim() === '' ? null : new Schedule(scrub, 0);
  }

  /** Whether balancing is allowed now. It is always allowed if there are no windows. */
  isBalanceOpen(wallMs: number): boolean {
    return this.#windows.length === 0 || this.#windows.some((window) => window.isOpen(wallMs));
  }

  /** Whether a scrub of all shards should start now. Returns true once per matching minute. */
  isScrubDue(wallMs: number): boolean {
    return this.#scrub?.begins(wallMs) ?? false;
  }

  list(wallMs: number): ScheduleStatus[] {
    const status = (name: string, schedule: Schedule, open: boolean): ScheduleStatus => {
      const { cron, minutes } = schedule;
      return { name, cron, minutes, nextRunUnixMs: schedule.nextRunWallMs(wallMs) ?? undefined, open };
    };
    const windows = this.#windows.map((window) => status('balance-window', window, window.isOpen(wallMs)));
    return this.#scrub === null ? windows : [...windows, status('scrub', this.#scrub, false)];
  }
}
