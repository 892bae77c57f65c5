import type { ClusterState } from '../../../placement/state/cluster_state.js';
import { decodeCommand, encodeCommand } from '../../../placement/state/command_codec.js';
import type { PlacementCommand } from '../../../placement/state/commands.js';
import type { RequestClaim } from '../../../placement/state/tables/request_table.js';
import { AccessChange } from '../../../src/gen/skerry/v1/access.js';

/** Writes a log. It applies each command to the state of the release, so that a scenario can build on the result. */
export class LogAuthor {
  readonly parts: Buffer[][] = [];
  readonly state: ClusterState;
  wallMs: number = Date.UTC(2026, 5, 1);
  #commands: Buffer[] = [];

  constructor(state: ClusterState) {
    this.state = state;
    this.add({ kind: 'bootstrap', clusterId: 7 });
  }

  /** Returns the result of the command, or 0 if it is rejected. */
  add(command: PlacementCommand): number {
    const bytes = encodeCommand(command);
    this.#commands.push(bytes);
    const outcome = this.state.apply(decodeCommand(bytes));
    return outcome.ok ? outcome.value : 0;
  }

  checkpoint(): void {
    this.parts.push(this.#commands);
    this.#commands = [];
  }

  raise(version: number): void {
    const { nextStoreId, membersVersion } = this.state.metaRecord;
    this.add({ kind: 'requireVersion', version, nextStoreId, membersVersion });
    this.add({ kind: 'activateVersion', version, nextStoreId });
    this.checkpoint();
  }

  putUser(name: string): void {
    const change = AccessChange.create({ change: { $case: 'putUser', value: { name, roles: [] } } });
    this.add({ kind: 'changeAccess', change, author: { user: '', tokenId: 0, isServer: true }, wallMs: this.wallMs });
  }

  /** Returns the claim of a request whose id has just been issued. */
  claim(key: string, fields: Partial<RequestClaim> = {}): RequestClaim {
    const afterSequence = this.state.requests.lastSequence;
    return { key, generation: 0, afterSequence, path: '/call', fingerprint: 'f', response: 'AA==', ...fields };
  }
}
