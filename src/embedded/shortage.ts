import { closeSync, openSync } from 'node:fs';
import { devNull } from 'node:os';
import { errorMessage } from '../base/thrown.js';
import { startDescriptors } from './limits.js';

/** RocksDB and the threads pass on only the text of a system error. */
const shortageText =
  /\b(EMFILE|ENFILE|EAGAIN|ENOMEM|ENOSPC|EDQUOT)\b|Too many open files|Cannot allocate memory|No space left on device/;

/** Whether an error comes from a lack of descriptors, threads, memory or disk space, which may pass. */
export function isShortage(thrown: unknown): boolean {
  return shortageText.test(errorMessage(thrown));
}

/**
 * A process without descriptors must leave the directory to another one. Its start would fail with
 * misleading errors, such as a missing module.
 * @throws Error EMFILE or ENFILE
 */
export function checkFreeDescriptors(): void {
  const held: number[] = [];
  try {
    while (held.length < startDescriptors) held.push(openSync(devNull, 'r'));
  } finally {
    for (const descriptor of held) closeSync(descriptor);
  }
}
