import { type Runtime, sleep } from '../../src/base/runtime.js';
import { decodeEntryPayload } from '../../src/net/wire/entry_codec.js';
import { EntryType, type LogEntry } from '../../src/raft/message.js';
import { forceApplyMs, pollMs } from '../limits.js';
import { checkCommit } from '../shard/merge_rules.js';
import { decodeAdmin } from '../shard/own_proposals.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';
import type { Replicas } from './replicas.js';
import { readTailChanges } from './tail_changes.js';

export interface LogTailOptions extends Pick<StoreParts, 'raftLog' | 'runtime'> {
  readonly replicas: Replicas;
}

type TailFailure = 'FORCE_LOG_UNAVAILABLE' | 'FORCE_NOT_APPLIED';

/**
 * Treats the whole log of a replica as committed, and applies it, for an unsafe recovery. It stops before a
 * merge whose source this store cannot supply, because that entry would quarantine the replica.
 */
export async function applyLogTail(options: LogTailOptions, machine: ShardStateMachine): Promise<TailFailure | null> {
  const { replicas, raftLog, runtime } = options;
  const log = raftLog.group(machine.shardId);
  const group = replicas.group(machine.shardId);
  const changes = log === undefined ? null : await readTailChanges(log, machine.applied.index);
  if (log === undefined || group === undefined || changes === null) return 'FORCE_LOG_UNAVAILABLE';

  const applyUpTo = async (index: number): Promise<TailFailure | null> => {
    const term = log.term(index);
    if (typeof term !== 'number') return 'FORCE_LOG_UNAVAILABLE';
    group.learnCommit(index, term);
    return (await pollUntil(runtime, () => group.status().applied >= index)) ? null : 'FORCE_NOT_APPLIED';
  };
  const { term: ownTerm, commit } = group.status();
  let lastIndex = log.lastIndex();
  // A leader would begin to serve if it committed an entry of its own term. None of those was acknowledged.
  while (group.isLeader() && lastIndex > commit && log.term(lastIndex) === ownTerm) lastIndex--;
  for (const entry of changes.filter(({ index }) => index <= lastIndex)) {
    const failure = await applyUpTo(entry.index - 1);
    if (failure !== null || lacksSource(options, machine, entry)) return failure;
  }
  return applyUpTo(lastIndex);
}

function lacksSource({ replicas }: LogTailOptions, { shard }: ShardStateMachine, entry: LogEntry): boolean {
  if (entry.type !== EntryType.EntryNormal) return false;
  return decodeEntryPayload(entry.data).some(({ kind, bytes }) => {
    const command = kind === 'admin' ? decodeAdmin(bytes) : undefined;
    if (command?.$case !== 'commitMerge') return false;
    const merge = checkCommit(shard, command.value);
    return typeof merge !== 'string' && replicas.merges.readiness(merge.source, merge.into) === 'never';
  });
}

/** Waits for a step of a recovery. Returns false if it takes too long. */
export async function pollUntil(runtime: Runtime, holds: () => boolean): Promise<boolean> {
  const untilMs = runtime.nowMs() + forceApplyMs;
  while (!holds() && runtime.nowMs() < untilMs) await sleep(runtime, pollMs);
  return holds();
}
