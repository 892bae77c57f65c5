/**
 * The value of `notify-keyspace-events`. `K` and `E` select the channels, and each other letter selects a
 * class of events.
 */

/** The classes that `A` stands for. Skerry has no evictions (`e`) or modules (`d`). */
const commonClasses = 'g$lshzxetd';

export type EventClass = 'g' | '$' | 'l' | 's' | 'h' | 'z' | 'x' | 't' | 'n';

/** Returns the flags in the order in which CONFIG GET shows them, or null if one is unknown. */
export function normalizeEventFlags(text: string): string | null {
  const given = new Set(text.replaceAll('A', commonClasses));
  const known = Array.from(`${commonClasses}nKE`).filter((flag) => given.has(flag));
  return known.length < given.size ? null : known.join('').replace(commonClasses, 'A');
}

/** Returns whether the flags select any channel. */
export function hasChannel(flags: string): boolean {
  return flags.includes('K') || flags.includes('E');
}

export function isNotified(flags: string, eventClass: EventClass): boolean {
  return hasChannel(flags) && (flags.includes(eventClass) || (eventClass !== 'n' && flags.includes('A')));
}
