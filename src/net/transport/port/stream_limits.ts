import type { Http2Session, ServerHttp2Stream } from 'node:http2';
import { httpStreamsGrowth, httpStreamsMax } from '../limits.js';

/**
 * Raises the limit on concurrent streams for HTTP/2 connections with many long-lived ones, behind which other requests
 * would wait forever. It also leaves room to replace all of them at once, because Node.js still counts the
 * cancelled streams when it admits the new ones. Other connections keep the low limit, which paces their bursts.
 */
export class StreamLimits {
  readonly #sessions = new WeakMap<Http2Session, { longLived: number; limit: number }>();

  addLongLived(stream: ServerHttp2Stream): void {
    const { session } = stream;
    if (session === undefined || session.destroyed) return;
    const state = this.#sessions.get(session) ?? { longLived: 0, limit: httpStreamsMax };
    this.#sessions.set(session, state);
    state.longLived++;
    stream.once('close', () => state.longLived--);
    const { longLivedShare, streamsMax } = httpStreamsGrowth;
    if (state.longLived <= state.limit * longLivedShare || state.limit >= streamsMax) return;
    state.limit *= 2;
    session.settings({ maxConcurrentStreams: state.limit });
  }
}
