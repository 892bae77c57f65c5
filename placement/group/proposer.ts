import { placementUnavailable, serverIsBusy, type TypedError, undetermined } from '../../src/model/wire_errors.js';
import type { Group, ProposalOutcome } from '../../src/consensus/host/host.js';
import { proposalsInFlightMax } from '../limits.js';
import type { CatalogSpace, PolicyLimits } from './catalog_space.js';
import { placementCommandKind } from './placement_state_machine.js';
import { encodeCommand } from '../state/command_codec.js';
import type { CommandOutcome, PlacementCommand } from '../state/commands.js';
import { TypedFailure } from '../typed_failure.js';

const busyRetryMs = 100;

/** Proposes commands to the placement group. Commands proposed in the same turn share one log entry. */
export class Proposer {
  #inFlight = 0;
  readonly #group: Group<CommandOutcome>;
  readonly #leaderAddress: () => string;
  readonly #space: CatalogSpace;

  constructor(group: Group<CommandOutcome>, leaderAddress: () => string, space: CatalogSpace) {
    this.#space = space;
    this.#group = group;
    this.#leaderAddress = leaderAddress;
  }

  get pending(): number {
    return this.#inFlight;
  }

  /**
   * Returns the outcome of the command, which may be a rejection by the state machine.
   * @throws TypedFailure if the command does not fit the catalog, was dropped, or its outcome is unknown
   */
  async tryPropose(
    command: PlacementCommand,
    unknownOutcomeError: TypedError | null = null,
    limits?: PolicyLimits,
  ): Promise<CommandOutcome> {
    if (this.#inFlight >= proposalsInFlightMax) {
      throw new TypedFailure(serverIsBusy('placement.proposals_in_flight', busyRetryMs));
    }
    const release = this.#space.reserve(command, limits);
    this.#inFlight++;
    try {
      const outcome = await new Promise<ProposalOutcome<CommandOutcome>>((resolve) =>
        this.#group.propose({ kind: placementCommandKind, bytes: encodeCommand(command) }, resolve),
      );
      return this.#toCommandOutcome(outcome, unknownOutcomeError);
    } finally {
      this.#inFlight--;
      release();
    }
  }

  /** Like tryPropose(), but also throws if the command is rejected. Returns the command's result. */
  async propose(
    command: PlacementCommand,
    unknownOutcomeError: TypedError | null = null,
    limits?: PolicyLimits,
  ): Promise<number> {
    const outcome = await this.tryPropose(command, unknownOutcomeError, limits);
    if (outcome.ok) return outcome.value;
    throw new TypedFailure(outcome.error);
  }

  /** Like propose(), but throws Undetermined if the outcome is unknown. Use it if a retry would be unsafe. */
  proposeOnce(command: PlacementCommand): Promise<number> {
    return this.propose(command, undetermined(0, 0));
  }

  #toCommandOutcome(outcome: ProposalOutcome<CommandOutcome>, unknownOutcomeError: TypedError | null): CommandOutcome {
    switch (outcome.status) {
      case 'applied':
        return outcome.result;
      case 'dropped':
        if (outcome.reason === 'busy') throw new TypedFailure(serverIsBusy('raft', busyRetryMs));
        throw new TypedFailure(placementUnavailable(this.#leaderAddress()));
      case 'undetermined':
        // Most commands are safe to retry, because the state rejects or ignores a duplicate (see
        // PlacementCommand).
        throw new TypedFailure(unknownOutcomeError ?? placementUnavailable(this.#leaderAddress()));
    }
  }
}
