import { ReplicaRole, type Shard } from '../../src/gen/skerry/v1/meta.js';
import { getEpoch } from '../../store/shard/descriptor.js';
import { SafetyError } from './verdict.js';

/** Checks that no shard grows from one voter to two. It serves the runs in which no administrator asks for that. */
export class VoterOracle {
  readonly #latest = new Map<number, Shard>();

  /** Returns the violation that a replica's descriptor reveals, or null. */
  observe(shard: Shard): SafetyError | null {
    const known = this.#latest.get(shard.shardId);
    if (known !== undefined && getEpoch(shard).confVer <= getEpoch(known).confVer) return null;
    this.#latest.set(shard.shardId, shard);
    if (known === undefined || countVoters(known) !== 1 || countVoters(shard) !== 2) return null;
    return new SafetyError(`shard ${shard.shardId} grows from one voter to two, and now needs both`);
  }
}

/** In a joint configuration, these are the voters that remain. */
function countVoters({ replicas }: Shard): number {
  return replicas.filter(({ role }) => role === ReplicaRole.VOTER || role === ReplicaRole.INCOMING_VOTER).length;
}
