import type { Runtime } from '../../base/runtime.js';
import { type Keyspace, KeyspaceState } from '../../gen/skerry/v1/meta.js';
import { hasErrorCode, SkerryError } from '../errors.js';
import { keyspaceCheckMs } from '../limits.js';
import { CallAbort } from './call_abort.js';

/** The placement calls that are needed to create a keyspace. */
export interface KeyspaceCalls {
  /** Gets the keyspace's policy, as an existence check. It needs no permission beyond those for create(). */
  policy(): Promise<unknown>;
  /** Sends the create request, which is applied at most once. @throws SkerryError */
  create(): Promise<Keyspace>;
  list(): Promise<readonly Keyspace[]>;
}

export interface KeyspaceShape {
  readonly name: string;
  readonly partitioning: Keyspace['partitioning'];
  /** 0 selects the default, here and in `shards`. */
  readonly replicaCount: number;
  readonly shards: number;
  /** If true, the call resolves only when every shard has a leader. */
  readonly wait: boolean;
}

/**
 * Creates a keyspace, even if the connection is lost while the placement service is creating its shards,
 * which may be thousands. The placement service continues on its own, and this function polls its progress.
 * Only a cluster without request ids needs this, because create() otherwise retries until the deadline.
 *
 *     create ──response──▶ done
 *       │ interrupted, or not ready yet
 *       ▼
 *     poll ──exists (and is ready, with `wait`)──▶ done
 *       ▲ ├──exists, not ready──▶ poll again
 *       │ └──missing──▶ create again ──ALREADY_EXISTS: planned but not listed yet──▶ poll again
 *
 * After an attempt with an unknown outcome, a keyspace with the requested settings is assumed to be this
 * caller's. A keyspace that existed before the call never is, because a restore would then overwrite it.
 * @throws SkerryError the error in the response to the first attempt; ALREADY_EXISTS for a keyspace with
 * different settings; UNDETERMINED at the deadline.
 */
export async function createKeyspace(
  calls: KeyspaceCalls,
  shape: KeyspaceShape,
  runtime: Runtime,
  deadlineMs: number,
  abort = new CallAbort(),
): Promise<Keyspace> {
  // The placement service rejects the creation of an existing keyspace, unless it has just been dropped.
  const existed = await exists(calls);
  let unknown: SkerryError;
  try {
    const created = await calls.create();
    if (!shape.wait || created.state === KeyspaceState.READY) return created;
    // Placement also responds when it loses its leadership, or at its own time limit.
    const message = `keyspace ${JSON.stringify(shape.name)} exists, but is not ready yet: see skerry cluster health`;
    unknown = new SkerryError('UNDETERMINED', message);
  } catch (error) {
    if (existed || !wasInterrupted(error)) throw error;
    unknown = error;
  }
  while (runtime.nowMs() < deadlineMs) {
    const found = await findOrCreate(calls, shape.name);
    if (found !== null && !matchesShape(found, shape)) {
      throw new SkerryError(
        'ALREADY_EXISTS',
        `keyspace ${JSON.stringify(shape.name)} already exists with different settings`,
      );
    }
    if (found !== null && (!shape.wait || found.state === KeyspaceState.READY)) return found;
    await abort.sleep(runtime, keyspaceCheckMs);
  }
  throw unknown;
}

async function exists(calls: KeyspaceCalls): Promise<boolean> {
  try {
    await calls.policy();
    return true;
  } catch (error) {
    // A user who may not read the policy may not create the keyspace either, and create() reports that.
    if (hasErrorCode(error, 'KEYSPACE_NOT_FOUND', 'PERMISSION_DENIED')) return false;
    throw error;
  }
}

/**
 * Returns null if the state is still unknown, or if an earlier attempt is still being planned, so that the
 * name is taken but not listed.
 */
async function findOrCreate(calls: KeyspaceCalls, requested: string): Promise<Keyspace | null> {
  try {
    return (await calls.list()).find(({ name }) => name === requested) ?? (await calls.create());
  } catch (error) {
    if (wasInterrupted(error) || hasErrorCode(error, 'ALREADY_EXISTS')) return null;
    throw error;
  }
}

/** Whether the outcome is unknown or no member was reachable. The next poll resolves both cases. */
function wasInterrupted(error: unknown): error is SkerryError {
  return hasErrorCode(error, 'UNDETERMINED', 'PLACEMENT_UNAVAILABLE');
}

function matchesShape(found: Keyspace, { partitioning, replicaCount, shards }: KeyspaceShape): boolean {
  const sameReplicas = replicaCount === 0 || found.replicaCount === replicaCount;
  const sameShards = shards === 0 || found.initialShards === shards;
  return found.partitioning === partitioning && sameReplicas && sameShards;
}
