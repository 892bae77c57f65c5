import type { Duration, PointInTime } from '../../../src/client/index.js';

/** Node.js has Temporal, but the project compiles without its types, as some users do. */
export const { Temporal } = globalThis as unknown as {
  Temporal: {
    Duration: { from(value: string | Record<string, number>): Exclude<Duration, number> };
    Instant: { fromEpochMilliseconds(ms: number): PointInTime & { toZonedDateTimeISO(zone: string): PointInTime } };
  };
};
