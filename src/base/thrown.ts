/** Helpers for caught values, which can have any type. */

/** Jest runs tests in a separate context, in which errors from Node.js are not instances of Error. */
function isError(thrown: unknown): thrown is Error {
  return thrown instanceof Error || Object.prototype.toString.call(thrown) === '[object Error]';
}

export function toError(thrown: unknown): Error {
  return isError(thrown) ? thrown : new Error(String(thrown));
}

export function errorMessage(thrown: unknown): string {
  return toError(thrown).message;
}

/** Whether the value is a system error with this code, such as `ENOENT`. */
export function hasCode(thrown: unknown, code: string): boolean {
  return isError(thrown) && 'code' in thrown && thrown.code === code;
}
