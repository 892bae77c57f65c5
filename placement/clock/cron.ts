import { createTask, schedule, type ScheduledTask, type TaskOptions, validate } from 'node-cron';

const fieldNames = ['minute', 'hour', 'day of month', 'month', 'day of week'] as const;

/** Validates a cron expression. Returns a message for the configuration error, or null if it is valid. */
export function cronProblem(expression: string): string | null {
  const fields = expression.trim().split(/\s+/);
  if (fields.length !== fieldNames.length) {
    return (
      `"${expression}" is not a cron expression of five fields ` +
      '(minute hour day month weekday), such as "0 2 * * *"'
    );
  }
  // Checks each field alone, with `*` in all others, so that the error can name it.
  for (const [at, name] of fieldNames.entries()) {
    const singleField = fields.map((field, i) => (i === at ? field : '*'));
    if (!validate(singleField.join(' ')))
      return `"${expression}" is not a cron expression: its ${name} is "${fields[at] ?? ''}"`;
  }
  return listAlternatives(expression).length > 0 ? null : `"${expression}" is not a valid cron expression`;
}

/**
 * In a crontab, an expression that restricts both the day of the month and the day of the week matches a day
 * if either field does. node-cron requires both, so it gets one expression for each. As in Vixie cron, a
 * field that begins with `*` is not a restriction in this sense. Impossible dates are left out.
 */
function listAlternatives(expression: string): string[] {
  const [minute, hour, day = '', month, weekday = ''] = expression.trim().split(/\s+/);
  const withDays = (ofMonth: string, ofWeek: string): string => `${minute} ${hour} ${ofMonth} ${month} ${ofWeek}`;
  const isEither = !/^[*?]/.test(day) && !/^[*?]/.test(weekday);
  return (isEither ? [withDays(day, '*'), withDays('*', weekday)] : [withDays(day, weekday)]).filter(validate);
}

/** Tests whether the start of a minute matches an expression. */
export type CronMatcher = Pick<ScheduledTask, 'match'>;

/** The expression must have passed cronProblem(). */
export function cronMatcher(expression: string): CronMatcher {
  // These tasks are never started.
  const tasks = listAlternatives(expression).map((alternative) => createTask(alternative, () => undefined));
  return { match: (date) => tasks.some((task) => task.match(date)) };
}

/** Calls `run` at every match until the task is destroyed. The expression must have passed cronProblem(). */
export function scheduleCron(expression: string, run: () => Promise<void>, options: TaskOptions): ScheduledTask {
  const [minute, hour] = expression.trim().split(/\s+/);
  const matcher = cronMatcher(expression);
  // One daily task, instead of one for each alternative, runs only once on a day that matches both.
  return schedule(`${minute} ${hour} * * *`, ({ date }) => (matcher.match(date) ? run() : undefined), options);
}

const minuteMs = 60_000;
/** Every day of the year, including 29 February, recurs within this many days. */
const daysAheadMax = 4 * 366;

/**
 * Returns the start of the first matching minute after `afterWallMs`, in wall-clock milliseconds, or null if
 * there is none within four years. The expression must have passed cronProblem(). This function searches for
 * the day first and then for the minute, because node-cron's own search takes half a minute for
 * "0 2 * jan *".
 */
export function nextRunWallMs(expression: string, afterWallMs: number): number | null {
  const [, , dayOfMonth, month, dayOfWeek] = expression.trim().split(/\s+/);
  const days = cronMatcher(`* * ${dayOfMonth} ${month} ${dayOfWeek}`);
  const minutes = cronMatcher(expression);
  const first = (Math.floor(afterWallMs / minuteMs) + 1) * minuteMs;
  const day = new Date(first);
  for (let dayOffset = 0; dayOffset < daysAheadMax; dayOffset++) {
    const next = new Date(day.getFullYear(), day.getMonth(), day.getDate() + 1);
    // Any time of day would work. Noon exists even on days with a daylight saving transition.
    const noon = new Date(day.getFullYear(), day.getMonth(), day.getDate(), 12);
    if (days.match(noon)) {
      for (let at = Math.max(first, day.getTime()); at < next.getTime(); at += minuteMs) {
        if (minutes.match(new Date(at))) return at;
      }
    }
    day.setTime(next.getTime());
  }
  return null;
}
