import { placementUnavailable, serverIsBusy, type TypedError, undetermined } from '../../src/base/wire_errors.js';
import type { Group, ProposalOutcome } from '../../src/multiraft/host.js';
import { proposalsInFlightMax } from '../limits.js';
import { placementCommandKind } from './placement_state_machine.js';
import { encodeCommand } from '../state/command_codec.js';
import type { CommandOutcome, PlacementCommand } from '../state/commands.js';
import { TypedFailure } from '../typed_failure.js';

const busyRetryMs = 100;

/** Proposes commands to the group. Those of one turn share one log entry. */
export class Proposer {
  private inFlight = 0;
  private readonly group: Group;
  private readonly leaderAddress: () => string;

  constructor(group: Group, leaderAddress: () => string) {
    this.group = group;
    this.leaderAddress = leaderAddress;
  }

  get pending(): number {
    return this.inFlight;
  }

  /** The outcome, perhaps a refusal by the state. @throws TypedFailure when it may not have been applied */
  async tryPropose(command: PlacementCommand, unknownOutcomeError: TypedError | null = null): Promise<CommandOutcome> {
    if (this.inFlight >= proposalsInFlightMax) {
      throw new TypedFailure(serverIsBusy('placement.proposals_in_flight', busyRetryMs));
    }
    this.inFlight++;
    try {
      const outcome = await new Promise<ProposalOutcome>((resolve) =>
        this.group.propose({ kind: placementCommandKind, bytes: encodeCommand(command) }, resolve),
      );
      return this.resultOf(outcome, unknownOutcomeError);
    } finally {
      this.inFlight--;
    }
  }

  /** Like tryPropose(), but also throws a refusal. Returns the command's result. */
  async propose(command: PlacementCommand, unknownOutcomeError: TypedError | null = null): Promise<number> {
    const outcome = await this.tryPropose(command, unknownOutcomeError);
    if (outcome.ok) return outcome.value;
    throw new TypedFailure(outcome.error);
  }

  /** Like propose(), but throws Undetermined if the outcome is unknown: for what must not be repeated. */
  proposeOnce(command: PlacementCommand): Promise<number> {
    return this.propose(command, undetermined(0, 0));
  }

  private resultOf(outcome: ProposalOutcome, unknownOutcomeError: TypedError | null): CommandOutcome {
    switch (outcome.status) {
      case 'applied':
        return outcome.result as CommandOutcome;
      case 'dropped':
        if (outcome.reason === 'busy') throw new TypedFailure(serverIsBusy('raft', busyRetryMs));
        throw new TypedFailure(placementUnavailable(this.leaderAddress()));
      case 'undetermined':
        // Most commands may be repeated: the state refuses or finds what was already done (PlacementCommand).
        throw new TypedFailure(unknownOutcomeError ?? placementUnavailable(this.leaderAddress()));
    }
  }
}
