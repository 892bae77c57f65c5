import type {
  KeyspaceDetail,
  KeyspaceList,
  KeyspaceSummary,
  MirrorSummary,
} from '../../src/model/dashboard_responses.js';
import { locatePeer } from '../../src/model/mirror_state.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import { MirrorRole } from '../../src/gen/skerry/v1/mirror.js';
import { rowsShownMax } from '../limits.js';
import type { Steps } from '../paced_work.js';
import type { KeyspaceRecord } from '../state/state_records.js';
import { findMirror, findMirrorWarnings, isFrozen, type NamedMirror } from '../reports/mirror_reports.js';
import { enumName, type PageContext, type PageQuery } from './page_query.js';
import { buildPolicyRows } from './policy_rows.js';

export function buildKeyspaceList(context: PageContext): KeyspaceList {
  const all = [...context.member.state.keyspaces.all()].filter(({ phase }) => phase !== 'planning');
  const rows = all.map(summarizer(context)).sort((a, b) => b.bytes - a.bytes || a.name.localeCompare(b.name));
  return { keyspaces: rows.slice(0, rowsShownMax), keyspacesLeftOut: Math.max(0, rows.length - rowsShownMax) };
}

export function* buildKeyspaceDetail(context: PageContext, { keyspace = '' }: PageQuery): Steps<KeyspaceDetail> {
  const record = context.member.state.keyspaces.findNamed(keyspace);
  const sum = (values: Float32Array): number => Math.round(values.reduce((a, b) => a + b, 0));
  return {
    keyspace: summarizer(context)(record),
    ...(yield* buildPolicyRows(context.work, record)),
    samples: context.work.monitor.history.keys.all.flatMap(({ atWallMs, keyspaces }) => {
      const bands = keyspaces.get(record.keyspaceId);
      if (bands === undefined) return [];
      const atS = Math.round(atWallMs / 1_000);
      return [{ atS, readsPerS: sum(bands.reads), writesPerS: sum(bands.writes), bytes: sum(bands.bytes) }];
    }),
  };
}

/** Returns a function that describes a keyspace. The reports of the stores are combined only once. */
function summarizer({
  member,
  work: {
    view,
    monitor: { activity },
  },
}: PageContext): (keyspace: KeyspaceRecord) => KeyspaceSummary {
  const loads = new Map(activity.combine('keyspaces').map(({ keyspaceId, perSecond }) => [keyspaceId, perSecond]));
  const retentions = new Map<number, number>();
  for (const { storeId } of view.state.stores.all()) {
    for (const { keyspaceId, retainMs } of activity.latest(storeId)?.changeLogs ?? []) {
      retentions.set(keyspaceId, Math.max(retainMs, retentions.get(keyspaceId) ?? 0));
    }
  }
  return ({ keyspaceId, name, partitioning, replicaCount, limits }) => ({
    name,
    isHash: partitioning === Partitioning.HASH,
    replicas: replicaCount,
    shards: view.state.shards.countShards(keyspaceId),
    bytes: view.census.keyspace(keyspaceId).bytes,
    keys: view.census.keyspace(keyspaceId).keys,
    quotaBytes: limits?.storageBytes ?? 0,
    rateLimit: limits?.requestsPerSecond ?? 0,
    readsPerS: loads.get(keyspaceId)?.reads ?? 0,
    writesPerS: loads.get(keyspaceId)?.writes ?? 0,
    retainMs: retentions.get(keyspaceId) ?? null,
    mirror: summarizeMirror(findMirror(view.state, view, { keyspaceId, name }, member.options.runtime.wallMs())),
  });
}

function summarizeMirror(mirror: NamedMirror | null): MirrorSummary | null {
  if (mirror === null) return null;
  return {
    role: enumName(MirrorRole, mirror.role),
    isFrozen: isFrozen(mirror),
    peer: mirror.peer === undefined ? null : locatePeer(mirror.peer),
    lagMs: mirror.lagMs ?? null,
    problem: findMirrorWarnings([mirror])[0]?.problem ?? null,
  };
}
