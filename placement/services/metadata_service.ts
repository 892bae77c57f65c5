import type {
  MetadataEntry as WireEntry,
  MetadataListRequest,
  MetadataServer,
} from '../../src/gen/skerry/v1/metadata.js';
import { MetadataService } from '../../src/gen/skerry/v1/metadata.js';
import { parseFields } from '../../src/model/backup_report.js';
import { undetermined } from '../../src/model/wire_errors.js';
import {
  metadataKeyBytesMax,
  metadataPageBytesMax,
  metadataPageDefault,
  metadataPageMax,
  metadataValueBytesMax,
} from '../limits.js';
import type { PlacementMember } from '../group/placement_member.js';
import { clusterRecordPrefix } from '../state/cluster_records.js';
import type { MetadataEntry, MetadataTable } from '../state/tables/metadata_table.js';
import { findRestoredName } from '../state/restore_phase.js';
import { rejectArgument, TypedFailure } from '../typed_failure.js';
import { atLeader, catchUp, type LeaderContext, local, type UnaryContext } from '../calls/unary.js';

/** Small values for configuration and service discovery. The leader serves writes, and any member reads. */
export function metadataService(member: PlacementMember): MetadataServer {
  const methods = MetadataService;
  return {
    set: atLeader(
      member,
      methods.set,
      async ({ key, value, ifVersion }, ctx) => {
        checkKey(key);
        checkValue(value);
        const command = { kind: 'setMetadata', key, value: Buffer.from(value), ifVersion } as const;
        const version = await member.proposer.proposeOnce(command);
        if (changesRestorePhase(command)) await awaitStoredCatalog(ctx);
        return { version };
      },
      'once',
    ),
    delete: atLeader(
      member,
      methods.delete,
      async ({ key, ifVersion }) => {
        checkKey(key);
        return { existed: (await member.proposer.proposeOnce({ kind: 'deleteMetadata', key, ifVersion })) === 1 };
      },
      'once',
    ),
    get: local(member, methods.get, async ({ key, stale }, ctx) => {
      checkKey(key);
      const entry = (await readableTable(ctx, stale)).get(key);
      return { entry: entry === undefined ? undefined : entryToWire(entry, false) };
    }),
    exists: local(member, methods.exists, async ({ key, stale }, ctx) => {
      checkKey(key);
      return { exists: (await readableTable(ctx, stale)).get(key) !== undefined };
    }),
    list: local(member, methods.list, async (request, ctx) => page(await readableTable(ctx, request.stale), request)),
  };
}

/** Whether the entry is a marker that reserves a name or ends a restore. A repeated write counts too. */
function changesRestorePhase({ key, value }: { key: string; value: Buffer }): boolean {
  if (findRestoredName(key) === null) return false;
  const { keyspaceId, isComplete } = parseFields(value);
  return isComplete === true || keyspaceId === 0;
}

/**
 * Waits until a majority of the connected stores have stored the current catalog. A rebuild of placement takes the
 * newest catalog of any store, so it then keeps what the caller was told.
 * @throws TypedFailure Undetermined
 */
async function awaitStoredCatalog({ member, work, until }: LeaderContext): Promise<void> {
  const { appliedIndex } = member;
  const hasStored = ({ storeId }: { readonly storeId: number }): boolean => {
    const stored = work.view.report(storeId)?.storedCatalog;
    return stored?.generation === member.state.generation && stored.index >= appliedIndex;
  };
  const isStored = (): boolean => {
    const connected = member.state.stores.withoutTombstones().filter(({ storeId }) => work.view.isConnected(storeId));
    return 2 * connected.filter(hasStored).length > connected.length;
  };
  work.sessions.requestCatalogReports(appliedIndex);
  await until(isStored);
  if (!isStored()) throw new TypedFailure(undetermined(0, 0));
}

/** Returns the table for a linearizable read. With `stale`, it does not catch up with the leader first. */
async function readableTable(ctx: UnaryContext, stale: boolean): Promise<MetadataTable> {
  if (!stale) await catchUp(ctx);
  return ctx.member.state.metadata;
}

function page(table: MetadataTable, request: MetadataListRequest): { entries: WireEntry[]; more: boolean } {
  const { prefix, after, limit, keysOnly } = request;
  const entriesMax = limit === 0 ? metadataPageDefault : Math.min(limit, metadataPageMax);
  const entries: WireEntry[] = [];
  let bytes = 0;
  for (const entry of table.list(prefix, after)) {
    if (entry.key.startsWith(clusterRecordPrefix)) continue;
    if (entries.length === entriesMax || bytes >= metadataPageBytesMax) return { entries, more: true };
    entries.push(entryToWire(entry, keysOnly));
    bytes += keysOnly ? 0 : entry.value.length;
  }
  return { entries, more: false };
}

function entryToWire({ key, value, version }: MetadataEntry, keysOnly: boolean): WireEntry {
  return { key, value: keysOnly ? Buffer.alloc(0) : value, version };
}

function checkKey(key: string): void {
  if (key === '') rejectArgument('key', 'KEY_EMPTY');
  if (key.startsWith(clusterRecordPrefix)) {
    rejectArgument('key', 'KEY_RESERVED', `keys that begin with ${clusterRecordPrefix} belong to placement`);
  }
  if (Buffer.byteLength(key, 'utf8') <= metadataKeyBytesMax) return;
  rejectArgument('key', 'KEY_TOO_LARGE', `a key must not exceed ${metadataKeyBytesMax} bytes`);
}

function checkValue(value: Uint8Array): void {
  if (value.length <= metadataValueBytesMax) return;
  const message = `a value must not exceed ${metadataValueBytesMax} bytes: store larger values in a keyspace`;
  rejectArgument('value', 'VALUE_TOO_LARGE', message);
}
