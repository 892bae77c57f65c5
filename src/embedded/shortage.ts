import { closeSync, openSync } from 'node:fs';
import { devNull } from 'node:os';
import { errorMessage, toError } from '../base/thrown.js';
import { startDescriptors } from './limits.js';

/** RocksDB and the threads pass on only the text of a system error. */
const shortageText =
  /\b(EMFILE|ENFILE|EAGAIN|ENOMEM|ENOSPC|EDQUOT)\b|Too many open files|Cannot allocate memory|No space left on device/;

/** Whether an error comes from a lack of descriptors, threads, memory or disk space, which may pass. */
export function isShortage(thrown: unknown): boolean {
  return shortageText.test(errorMessage(thrown));
}

/**
 * Returns an error if the process lacks the descriptors for a start, which could then fail with misleading
 * errors, such as a missing module.
 */
export function findDescriptorShortage(): Error | null {
  const held: number[] = [];
  try {
    while (held.length < startDescriptors) held.push(openSync(devNull, 'r'));
    return null;
  } catch (error) {
    return isShortage(error) ? toError(error) : null;
  } finally {
    for (const descriptor of held) closeSync(descriptor);
  }
}
