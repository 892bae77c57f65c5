/** What a `catch` was given, which may be anything. */

/** Jest runs tests in a context of their own, where the errors of Node.js are no instances of Error. */
function isError(thrown: unknown): thrown is Error {
  return thrown instanceof Error || Object.prototype.toString.call(thrown) === '[object Error]';
}

export function toError(thrown: unknown): Error {
  return isError(thrown) ? thrown : new Error(String(thrown));
}

export function messageOf(thrown: unknown): string {
  return toError(thrown).message;
}

/** Whether it is an error of the system with this code, as `ENOENT`. */
export function hasCode(thrown: unknown, code: string): boolean {
  return isError(thrown) && 'code' in thrown && thrown.code === code;
}
