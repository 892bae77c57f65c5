import type { KeySpan } from '../../../model/encoded_key.js';
import {
  clipTimelines,
  cursorExpiredReason,
  describeNewTimeline,
  digestTimelines,
  listTimelineIds,
  originalTimeline,
} from '../../../model/timeline.js';
import type { HistoryResult, TimelineSpan } from '../../../gen/skerry/v1/history.js';
import { SkerryError } from '../../errors.js';
import type { WaitLimits } from '../arguments.js';
import type { ClientCore } from '../client_core.js';
import { callShards, readTimeline } from './history_calls.js';

/** The timelines that a reader of the log follows (src/model/timeline.ts). They never change. */
export class KnownTimelines {
  readonly #timelines: readonly TimelineSpan[];
  readonly #digest: number;
  #isActive: boolean;

  private constructor(timelines: readonly TimelineSpan[], isActive: boolean) {
    this.#timelines = timelines;
    this.#digest = digestTimelines(timelines);
    this.#isActive = isActive;
  }

  /**
   * Returns the timelines of a span that have the digest `expected`, or without one the current timelines.
   * The stores check every read, so a reader of the original timeline needs no request.
   * @throws SkerryError with the reason CURSOR_EXPIRED
   */
  static async find(
    core: ClientCore,
    span: KeySpan,
    expected: number | null,
    limits: WaitLimits,
  ): Promise<KnownTimelines> {
    if (expected === originalTimeline) return new KnownTimelines([], true);
    const results = await callShards(core, span, { $case: 'status', value: false }, limits);
    const timelines = results.flatMap((result) => result.timelines);
    if (expected !== null && expected !== digestTimelines(timelines)) {
      const message = describeNewTimeline(`keyspace ${core.keyspace.name}`);
      throw new SkerryError('FAILED_PRECONDITION', message, { details: { reason: cursorExpiredReason } });
    }
    return new KnownTimelines(timelines, readTimeline(results) !== null);
  }

  /** The value for a cursor. It is null until a store has reported cluster version 9. */
  get digest(): number | null {
    return this.#isActive ? this.#digest : null;
  }

  idsIn(span: KeySpan): number[] {
    return listTimelineIds(clipTimelines(this.#timelines, span));
  }

  /** Notes the result of a read, because a feed can outlive an upgrade. */
  note({ hasTimelines }: HistoryResult): void {
    this.#isActive ||= hasTimelines;
  }
}
