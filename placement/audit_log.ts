import { appendFileSync } from 'node:fs';
import { abbreviate } from '../src/base/abbreviate.js';
import type { Logger } from '../src/base/logger.js';
import { restrictToOwner } from '../src/base/private_path.js';
import type { RangeDeleteRecord } from '../src/gen/skerry/v1/activity.js';
import { quotedTextMax } from './limits.js';

/** An administrative call or a range delete, whether it succeeded or failed. */
export interface AuditEntry {
  /** ISO 8601 in UTC. */
  readonly time: string;
  /** The caller's user name, or an empty string if the caller is unknown. */
  readonly user: string;
  /** The id of the caller's token, or 0 if the call had no token. */
  readonly token: number;
  /** The RPC method, for example `Admin.SplitShard`. */
  readonly call: string;
  /** The request, without keys, values and hashes. */
  readonly request: Readonly<Record<string, unknown>>;
  /** `ok`, or the kind of the error. */
  readonly outcome: string;
}

export type Audit = (entry: AuditEntry) => void;

/**
 * Writes one JSON line per entry to standard error or to a file. The file is reopened for every line, so an
 * external log rotator may rename or remove it at any time. The line is written before the call returns.
 * Audited calls are rare, so a synchronous write to the page cache is acceptable.
 */
export function auditTo(target: string, logger: Logger): Audit {
  if (target !== 'stderr') restrictToOwner(target);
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

/** Converts the record of a range delete that a store has reported. */
export function toAuditEntry(record: RangeDeleteRecord, storeId: number, keyspace: string): AuditEntry {
  const { timeMs, user, tokenId, keyspaceId, shardId, startKeyBytes, endKeyBytes, outcome, call } = record;
  const bounds = { startKey: `${startKeyBytes} bytes`, endKey: `${endKeyBytes} bytes` };
  const request =
    call === undefined ? { keyspace, keyspaceId, shardId, storeId, ...bounds } : { keyspace, keyspaceId, storeId };
  return {
    time: new Date(timeMs).toISOString(),
    user,
    token: tokenId,
    call: call ?? 'Kv.DeleteRange',
    request,
    outcome,
  };
}

/** The fields that hold a key as text. */
const keyTextFields: ReadonlySet<string> = new Set(['prefixText', 'startText', 'endText']);

/** Redacts a request for logging. Byte fields hold keys, values or hashes, so only their length is kept. */
export function redactRequest(request: object): Record<string, unknown> {
  const redact = (value: unknown): unknown => {
    if (value instanceof Uint8Array) return `${value.length} bytes`;
    if (typeof value === 'string') return abbreviate(value, quotedTextMax);
    if (Array.isArray(value)) return value.map(redact);
    return typeof value === 'object' && value !== null ? redactRequest(value) : value;
  };
  return Object.fromEntries(
    Object.entries(request)
      .filter(([name]) => name !== 'clusterId')
      .map(([name, value]) => [
        name,
        redact(keyTextFields.has(name) && typeof value === 'string' ? Buffer.from(value) : value),
      ]),
  );
}
