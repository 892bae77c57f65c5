import { types } from 'node:util';
import { invalidArgument } from '../errors.js';

/**
 * Calling a generator function runs none of its code, so its transaction or message would count as done.
 * A wrapper hides the kind of its function, so this also checks the result of a handler.
 * @throws SkerryError INVALID_ARGUMENT
 */
export function rejectGenerator(callback: unknown, field: string): void {
  if (!types.isGeneratorFunction(callback) && !types.isGeneratorObject(callback)) return;
  throw invalidArgument(field, 'WRONG_TYPE', `${field} must not be a generator function: use an async function`);
}
