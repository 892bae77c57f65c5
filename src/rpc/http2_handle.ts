import type { Http2Session } from 'node:http2';
import { realTimers } from '../base/real_time.js';

/**
 * Keeps the native part of a session alive until its streams are freed, one turn after it closes. Node.js 20
 * aborts the process if it collects the session first while a stream holds the headers of a rejected frame.
 */
export function retainSession(session: Http2Session): void {
  session.once('connect', () => {
    const internals = Object.getOwnPropertySymbols(session).map((key): unknown => Reflect.get(session, key));
    session.once('close', () => realTimers.immediate(() => realTimers.immediate(() => (internals.length = 0))));
  });
}
