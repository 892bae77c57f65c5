import { quoteShellWord } from '../base/shell_word.js';
import { toError } from '../base/thrown.js';

/**
 * What is wrong with a data directory, without a remedy. It is the `cause` of an error that advises to
 * replace the server, so that the host of an only copy can give its own advice (src/embedded/advice.ts).
 */
export class DirectoryFault extends Error {
  override readonly name = 'DirectoryFault';
  readonly kind: 'damaged' | 'copied' | 'incompatible';

  constructor(kind: DirectoryFault['kind'], problem: string, options?: ErrorOptions) {
    super(problem, options);
    this.kind = kind;
  }
}

/** Returns the message of an error without its advice to replace the server. */
export function describeProblem(thrown: unknown): string {
  const { cause, message } = toError(thrown);
  return cause instanceof DirectoryFault ? cause.message : message;
}

/** The remedy for damaged data that has no other copy. `root` is the directory of an embedded database. */
export function describeSalvage(root: string | undefined): string {
  const command = `skerry store salvage ${root === undefined ? 'DIR...' : quoteShellWord(root)} --to BACKUP`;
  const page = root === undefined ? 'docs/store_failures.md' : 'docs/embedded.md';
  return `keep the directory, and restore a backup, or stop its processes and save what is readable with \`${command}\` (${page})`;
}
