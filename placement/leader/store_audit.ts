import { BoundedMap } from '../../src/base/bounded_map.js';
import { describePeer, type RoleChange } from '../../src/model/mirror_state.js';
import type { RoleChangeRecord } from '../../src/gen/skerry/v1/mirror.js';
import type { RangeDeleteRecords } from '../../src/gen/skerry/v1/placement.js';
import { type Audit, toAuditEntry } from '../audit_log.js';
import { roleChangesRememberedMax } from '../limits.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { EventLog } from '../monitor/event_log.js';

const eventTexts: Readonly<Record<string, (peer: string) => string>> = {
  Adopt: (peer) => `became a standby of ${peer}`,
  Reset: (peer) => `was reset, and its entries will be replaced with those of ${peer}`,
  Freeze: (peer) => `was frozen for a switchover to ${peer}`,
  Unfreeze: (peer) => `accepts writes again, because its switchover to ${peer} was cancelled`,
  Demote: (peer) => `was switched over to ${peer}, and is now its standby`,
  Promote: (peer) => `was promoted in a switchover from ${peer}`,
  ForcePromote: (peer) => `was promoted by force, and no longer follows ${peer}`,
} satisfies Record<RoleChange, (peer: string) => string>;

/** Writes what the stores have recorded to the audit log, and the changes of roles also to the event log. */
export class StoreAudit {
  readonly #events: EventLog;
  readonly #audit: Audit | undefined;
  /** Every shard reports a change of its role, but a command is logged once. */
  readonly #logged = new BoundedMap<string, true>(roleChangesRememberedMax);

  constructor(events: EventLog, audit: Audit | undefined) {
    this.#events = events;
    this.#audit = audit;
  }

  /** Returns the sequence to acknowledge. */
  write(storeId: number, { records, roleChanges }: RangeDeleteRecords, { keyspaces }: ClusterState): number {
    const nameOf = (keyspaceId: number): string => keyspaces.get(keyspaceId)?.name ?? '';
    for (const record of records) this.#audit?.(toAuditEntry(record, storeId, nameOf(record.keyspaceId)));
    for (const record of roleChanges) this.#writeRoleChange(record, nameOf(record.keyspaceId));
    return Math.max(records.at(-1)?.sequence ?? 0, roleChanges.at(-1)?.sequence ?? 0);
  }

  #writeRoleChange(record: RoleChangeRecord, keyspace: string): void {
    const { timeMs, user, tokenId, keyspaceId, change, peer, claimEpoch, rejection, claimSessionId } = record;
    const key = `${keyspaceId} ${claimEpoch} ${change}` + (rejection === '' ? '' : ` ${claimSessionId} ${user}`);
    if (this.#logged.has(key)) return;
    this.#logged.set(key, true);
    const text = eventTexts[change]?.(describePeer(peer)) ?? `changed its role (${change})`;
    if (rejection === '') this.#events.add('keyspace', `keyspace ${keyspace} ${text}`, { user });
    const [time, request] = [new Date(timeMs).toISOString(), { keyspace, keyspaceId, peer }];
    this.#audit?.({ time, user, token: tokenId, call: `Mirror.${change}`, request, outcome: rejection || 'ok' });
  }
}
