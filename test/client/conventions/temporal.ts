import type { Duration, PointInTime } from '../../../src/client/index.js';

interface PlainDate {
  with(fields: { year: number }): PlainDate;
  withCalendar(name: string): PlainDate;
  toPlainDateTime(): { add(duration: { milliseconds: number }): object };
}

/** Node.js has Temporal, but the project compiles without its types, as some users do. */
export const { Temporal } = globalThis as unknown as {
  Temporal: {
    Duration: { from(value: string | Record<string, number>): Exclude<Duration, number> };
    Instant: {
      from(text: string): PointInTime;
      fromEpochMilliseconds(ms: number): PointInTime & { toZonedDateTimeISO(zone: string): PointInTime };
    };
    PlainDate: { from(text: string): PlainDate };
  };
};
