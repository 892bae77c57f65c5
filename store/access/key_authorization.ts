import { decodeKey, endOfPrefix, type KeySpan, partitioningHash, tokenBytes } from '../../src/model/encoded_key.js';
import type { KeyCoverage, Permissions } from '../../src/access/permissions.js';
import { isSessionOwner, mayUseSession } from '../../src/access/session_owner.js';
import { type TypedError, invalidArgument, permissionDenied, requirements } from '../../src/model/wire_errors.js';
import type { EncodedRange, TransactionId } from '../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { type Check, fenceRevision, type Mutation } from '../../src/net/wire/kv_codec.js';
import { nonAdminRevisionLeadMsMax } from '../limits.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { ShardWrite } from '../shard/shard_write.js';
import { highestStepRevision, type KeyedStep } from '../transactions/keyed_step.js';
import type { RevisionBounds } from '../clock/revision_bounds.js';
import { asBuffer } from '../../src/net/wire/generated_messages.js';

/**
 * Authorizes an operation against every key and range that it touches. These functions return the error, or
 * null if the operation is allowed. A single forbidden key rejects the whole operation.
 *
 *   get, exists, batchGet, scan, watch, checks          read
 *   set, delete, touch, a fold that is not reported     write
 *   swap, a reported fold                               write and read, because the response has the value
 *   the check of a fence                                read or write, because it always fails
 *   a range delete                                      write on the whole range, across all shards
 */

/** Authorizes the whole range of a scan, watch or copy, even if it spans several shards. */
export function authorizeScan(
  permissions: Permissions,
  shard: Shard,
  { startKey, endKey, prefix }: KeySpan & { readonly prefix?: Buffer },
): TypedError | null {
  const { read } = permissions.forKeyspace(shard.keyspaceId);
  const hasPrefix = prefix !== undefined && prefix.length > 0 && read.has(prefix);
  return hasPrefix || hasRange(read, shard, startKey, endKey) ? null : deniedError(permissions, 'read', shard);
}

export function authorizeReads(permissions: Permissions, shard: Shard, userKeys: readonly Buffer[]): TypedError | null {
  const { read } = permissions.forKeyspace(shard.keyspaceId);
  return read.isAll || userKeys.every((key) => read.has(key)) ? null : deniedError(permissions, 'read', shard);
}

/** Shard boundaries can reveal keys, so only users with a grant in the keyspace may see them. */
export function authorizeRoutes(permissions: Permissions | null, shard: Shard): TypedError | null {
  return permissions === null || permissions.forKeyspace(shard.keyspaceId).hasAnyAccess
    ? null
    : deniedError(permissions, 'read', shard);
}

export function authorizeWrite(
  permissions: Permissions,
  { shard }: ShardStateMachine,
  write: ShardWrite,
  revisions: Pick<RevisionBounds, 'allows'>,
): TypedError | null {
  const keyspacePermissions = permissions.forKeyspace(shard.keyspaceId);
  const { mutations, step, command } = write;
  if (!mayUseSession(command.sessionId, permissions)) {
    return permissionDenied(permissions.user, requirements.ownSession, 0);
  }
  const { checks = [], report = false } = command;
  const mayWrite = (one: Mutation): boolean =>
    one.kind === 'deleteRange'
      ? hasRange(keyspacePermissions.write, shard, one.key, one.end) &&
        hasRange(keyspacePermissions.write, shard, command.rangeStart ?? one.key, command.rangeEnd ?? one.end)
      : keyspacePermissions.write.has(one.key);
  if (!keyspacePermissions.write.isAll && !mutations.every(mayWrite)) return deniedError(permissions, 'write', shard);
  const isRead = (one: Mutation): boolean => one.kind === 'swap' || (one.kind === 'fold' && report);
  const mayCheck = ({ key, revision }: Check): boolean =>
    keyspacePermissions.read.has(key) || (revision === fenceRevision && keyspacePermissions.write.has(key));
  const mayRead =
    keyspacePermissions.read.isAll ||
    (checks.every(mayCheck) && mutations.every((one) => !isRead(one) || keyspacePermissions.read.has(one.key)));
  if (!mayRead) return deniedError(permissions, 'read', shard);
  // A revision far in the future raises the shard's revision, so commits of other users miss their deadline.
  const clock = Math.max(command.after ?? 0, step === null ? 0 : highestStepRevision(step));
  if (!keyspacePermissions.admin && !revisions.allows(clock, nonAdminRevisionLeadMsMax)) {
    return invalidArgument('revision', 'REVISION_TOO_LATE', 'a revision is too far ahead of the clock');
  }
  if (step === null) return null;
  return mayRunStep(permissions, shard, step) ? null : deniedError(permissions, 'write', shard);
}

/**
 * Authorizes a transaction step.
 *
 * - A prepare or commit step is authorized like any other write, and must use the user's own session. The
 *   user must be allowed to write or check the key that holds the commit record. The user must also be
 *   allowed to write the keys that the record lists in other shards, because the lock resolver will commit
 *   them.
 * - Locking or reserving a range needs the same grant as scanning it.
 * - Only the user who started a transaction may query its status or resolve its locks. If the client crashes,
 *   the stores do this.
 */
function mayRunStep(permissions: Permissions, shard: Shard, { content }: KeyedStep): boolean {
  const { read, write } = permissions.forKeyspace(shard.keyspaceId);
  const mayScan = ({ startKey, endKey, prefix }: EncodedRange): boolean =>
    authorizeScan(permissions, shard, {
      startKey: asBuffer(startKey),
      endKey: asBuffer(endKey),
      prefix: asBuffer(prefix),
    }) === null;
  const userKey = (encoded: Uint8Array): Buffer => decodeKey(shard.partitioning, asBuffer(encoded));
  const mayUse = (id: TransactionId | undefined): boolean => mayUseSession(id?.sessionId ?? 0, permissions);
  const hasStarted = (id: TransactionId | undefined): boolean => isSessionOwner(id?.sessionId ?? 0, permissions);
  const mayWrite = (key: Uint8Array): boolean => write.has(Buffer.from(key));
  switch (content.$case) {
    case 'prepare':
      return mayUse(content.value.id);
    case 'commit': {
      const { id, primaryKey, keys, group } = content.value;
      if (group?.members.some(({ sessionId }) => !mayUseSession(sessionId, permissions)) === true) return false;
      const mayDecide = mayWrite(primaryKey) || read.has(Buffer.from(primaryKey));
      return mayUse(id) && mayDecide && keys.every(mayWrite);
    }
    case 'lockRanges':
      return mayUse(content.value.id) && content.value.ranges.every(mayScan);
    case 'reserve': {
      const { id, reads, ranges, writes, returnRow } = content.value;
      const mayTouch = (key: Uint8Array): boolean => read.has(userKey(key)) || (!returnRow && write.has(userKey(key)));
      return (
        hasStarted(id) &&
        reads.every(mayTouch) &&
        ranges.every(mayScan) &&
        writes.every((key) => write.has(userKey(key)))
      );
    }
    case 'ask':
    case 'release':
      return hasStarted(content.value.id);
    case 'settle':
      return content.value.settlements.every(({ id }) => hasStarted(id));
  }
}

/** Whether a grant covers a range. The bounds are encoded keys. */
function hasRange(coverage: KeyCoverage, shard: Shard, start: Buffer, end: Buffer): boolean {
  if (coverage.isAll) return true;
  if (shard.partitioning !== partitioningHash) return coverage.hasRange(start, end);
  // In a hash keyspace, keys with a common prefix are scattered unless a hash tag gives them the same token.
  const token = start.subarray(0, tokenBytes);
  const userStart = start.subarray(tokenBytes);
  if (token.length < tokenBytes) return false;
  if (end.equals(endOfPrefix(token))) return coverage.hasRange(userStart, Buffer.alloc(0));
  const isWithin = end.length > tokenBytes && end.subarray(0, tokenBytes).equals(token);
  return isWithin && coverage.hasRange(userStart, end.subarray(tokenBytes));
}

function deniedError(permissions: Permissions, grant: string, { keyspaceId }: Shard): TypedError {
  return permissionDenied(permissions.user, grant, keyspaceId);
}
