import type { Http2Session } from 'node:http2';
import { realTimers } from '../../base/real_time.js';

/** The first version of nghttp2 that is known to tolerate the end of a session during a read. */
const [fixedMajor, fixedMinor] = [1, 69];
const [major = 0, minor = 0] = (process.versions['nghttp2'] ?? '').split('.').map(Number);
const abortsAfterDestroy = major < fixedMajor || (major === fixedMajor && minor < fixedMinor);

/** Keeps a peer's malformed input from aborting the process in native code. Call it for every new session. */
export function protectSession(session: Http2Session): void {
  retainHandle(session);
  if (abortsAfterDestroy) deferDestroy(session);
}

/**
 * Keeps the native part of a session alive until its streams are freed, which follows its 'close' event.
 * Node.js can abort if it collects the session first while a stream holds the headers of a rejected frame.
 */
function retainHandle(session: Http2Session): void {
  session.once('connect', () => {
    const internals = Object.getOwnPropertySymbols(session).map((key): unknown => Reflect.get(session, key));
    session.once('close', () => realTimers.immediate(() => realTimers.immediate(() => (internals.length = 0))));
  });
}

/**
 * If a session is destroyed during a read, older versions of nghttp2 parse the rest of the packet and abort
 * on a frame of the wrong size. Node.js itself destroys sessions there, for example after a GOAWAY.
 */
function deferDestroy(session: Http2Session): void {
  const destroy = session.destroy.bind(session);
  session.destroy = (...args): void => void realTimers.immediate(() => destroy(...args));
}
