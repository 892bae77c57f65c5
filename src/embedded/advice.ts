import { quoteShellWord } from '../base/shell_word.js';
import { RaftLogError } from '../consensus/log/log_error.js';
import { describeSalvage, DirectoryFault } from '../model/only_copy.js';
import { EngineError } from '../storage/engine.js';
import { DatabaseUnusableError } from './layout.js';
import { isShortage } from './shortage.js';

/**
 * The servers advise to replace a bad directory with an empty one, which the other servers then fill. This
 * returns the error with advice for a directory that has the only copy.
 */
export function adviseOnlyCopy(error: Error, root: string): Error {
  const fault = findFault(error);
  if (fault === null) return error;
  // RocksDB can report a file that it cannot open as corrupt, whatever the reason.
  if (isShortage(error)) return fault;
  const isUnsupported = error instanceof EngineError && error.code === 'unsupported';
  const reason = isUnsupported ? 'ENGINE_UNSUPPORTED' : 'DIRECTORY_UNUSABLE';
  return new DatabaseUnusableError(reason, describeFault(fault, root), { cause: error });
}

function findFault(error: Error): DirectoryFault | null {
  if (error instanceof DirectoryFault) return error;
  if (error.cause instanceof DirectoryFault) return error.cause;
  const isDamage =
    (error instanceof EngineError && error.code === 'corruption') ||
    (error instanceof RaftLogError && /^segment|Damaged$/.test(error.code));
  return isDamage ? new DirectoryFault('damaged', error.message) : null;
}

function describeFault({ kind, message }: DirectoryFault, root: string): string {
  switch (kind) {
    case 'damaged':
      return `${root} is damaged (${message.replace(/\s+/g, ' ').trim()}), and has the only copy of its data: ${describeSalvage(root)}`;
    case 'copied':
      return (
        `the parts of ${root} are from different times, as in a copy of an open database (${message}), so it may ` +
        'lack acknowledged writes: use the original or a backup. To accept the directory as it is, run ' +
        `\`skerry serve ${quoteShellWord(root)} --accept-restore NAME\` once, with a name that you have not used before`
      );
    case 'incompatible':
      return message;
  }
}
