import { callerFramesMax } from '../limits.js';

/*
 * Finds out whether a call comes from inside a callback of the application, by looking for a frame with a
 * unique name in its async stack trace. AsyncLocalStorage would slow down every promise of the process,
 * whereas a trace costs only the calls that take one.
 */

const prefix = 'skerryCallback';
const frameNames = new RegExp(`\\b${prefix}\\d+\\b`, 'g');
let lastNumber = 0;

/** Gives an async function a unique name, and returns that name. */
export function nameFrame(caller: (...args: never[]) => Promise<unknown>): string {
  const name = `${prefix}${++lastNumber}`;
  Object.defineProperty(caller, 'name', { value: name });
  return name;
}

/** Returns the names from nameFrame() of the functions that have made the current call or are awaiting it. */
export function findCallerFrames(): readonly string[] {
  const holder: { stack?: unknown } = {};
  const { stackTraceLimit } = Error;
  // Reflect.set() does not throw if Error is frozen.
  Reflect.set(Error, 'stackTraceLimit', callerFramesMax);
  Error.captureStackTrace(holder);
  Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  return String(holder.stack).match(frameNames) ?? [];
}
