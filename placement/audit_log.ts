import { appendFileSync } from 'node:fs';
import type { Logger } from '../src/base/logger.js';

/** What administrators did, or tried to do. */
export interface AuditEntry {
  /** ISO 8601 in UTC. */
  readonly time: string;
  /** Empty: nobody that is known. */
  readonly user: string;
  /** The number of its token; 0: it came with none. */
  readonly token: number;
  /** As `Admin.SplitShard`. */
  readonly call: string;
  /** Without keys, values and hashes. */
  readonly request: Readonly<Record<string, unknown>>;
  /** ok, or the kind of the error. */
  readonly outcome: string;
}

export type Audit = (entry: AuditEntry) => void;

/**
 * Writes one JSON line for each entry: to standard error, or to a file. The file is opened for each line, so
 * it may be renamed or removed at any time. That is the system's business, as with other logs. The line is
 * there before the call is answered. Such calls are rare, so waiting for the page cache does no harm.
 */
export function auditTo(target: string, logger: Logger): Audit {
  return (entry) => {
    const line = `${JSON.stringify(entry)}\n`;
    if (target === 'stderr') {
      process.stderr.write(line);
      return;
    }
    try {
      appendFileSync(target, line, { mode: 0o600 });
    } catch (error) {
      logger.error({ err: error, entry }, 'could not write to the audit log; logging the entry here instead');
    }
  };
}

/** A request as it may be logged: bytes are keys, values or hashes, so only their number is told. */
export function loggable(request: object): Record<string, unknown> {
  const hidden = (value: unknown): unknown => {
    if (value instanceof Uint8Array) return `${value.length} bytes`;
    if (Array.isArray(value)) return value.map(hidden);
    return typeof value === 'object' && value !== null ? loggable(value) : value;
  };
  return Object.fromEntries(
    Object.entries(request)
      .filter(([name]) => name !== 'clusterId')
      .map(([name, value]) => [name, hidden(value)]),
  );
}
