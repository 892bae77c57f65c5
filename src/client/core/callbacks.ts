import { types } from 'node:util';
import { invalidArgument } from '../errors.js';

/**
 * Calling a generator function runs none of its code, so its transaction or message would count as done.
 * @throws SkerryError INVALID_ARGUMENT
 */
export function rejectGenerator(callback: unknown, field: string): void {
  if (!types.isGeneratorFunction(callback)) return;
  throw invalidArgument(field, 'WRONG_TYPE', `${field} must not be a generator function: use an async function`);
}
