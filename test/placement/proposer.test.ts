import t from 'tap';
import { storeNotFound } from '../../src/model/wire_errors.js';
import type { Group, ProposalOutcome } from '../../src/consensus/host/host.js';
import { proposalsInFlightMax } from '../../placement/limits.js';
import { CatalogSpace } from '../../placement/group/catalog_space.js';
import { ClusterState } from '../../placement/state/cluster_state.js';
import { Proposer } from '../../placement/group/proposer.js';
import type { CommandOutcome } from '../../placement/state/commands.js';
import { TypedFailure } from '../../placement/typed_failure.js';
import { assertMatch } from '../support/assertions.js';

type Done = (outcome: ProposalOutcome<CommandOutcome>) => void;

const state = new ClusterState();
const space = new CatalogSpace(() => state);

/** A group whose proposals are decided by the test. */
function stubGroup(): { readonly group: Group<CommandOutcome>; readonly waiting: Done[] } {
  const waiting: Done[] = [];
  const propose: Group<CommandOutcome>['propose'] = (_command, done) => void waiting.push(done);
  // Only propose() is ever called.
  return { group: { propose } as unknown as Group<CommandOutcome>, waiting };
}

async function outcomeOf(decided: ProposalOutcome<CommandOutcome>): Promise<string> {
  const { group, waiting } = stubGroup();
  const result = new Proposer(group, () => 'leader:1', space).propose({ kind: 'allocateIds', count: 1 });
  waiting[0]?.(decided);
  try {
    return `value ${await result}`;
  } catch (error) {
    return error instanceof TypedFailure ? (error.typed.detail?.$case ?? 'untyped') : String(error);
  }
}

t.test('maps each proposal outcome to its result or error', async (t) => {
  const applied = (result: CommandOutcome): ProposalOutcome<CommandOutcome> => ({
    status: 'applied',
    index: 1,
    result,
  });
  t.equal(await outcomeOf(applied({ ok: true, value: 7 })), 'value 7');
  t.equal(await outcomeOf(applied({ ok: false, error: storeNotFound(3) })), 'storeNotFound');
  t.equal(await outcomeOf({ status: 'dropped', reason: 'busy', leaderId: 1 }), 'serverIsBusy');
  t.equal(await outcomeOf({ status: 'dropped', reason: 'notLeader', leaderId: 2 }), 'placementUnavailable');
  t.equal(await outcomeOf({ status: 'undetermined', leaderId: 0 }), 'placementUnavailable');
});

t.test('above the limit of proposals in flight, a caller gets ServerIsBusy', async (t) => {
  const { group, waiting } = stubGroup();
  const proposer = new Proposer(group, () => '', space);
  const command = { kind: 'allocateIds', count: 1 } as const;
  const all = Array.from({ length: proposalsInFlightMax }, () => proposer.propose(command));
  const refused: unknown = await proposer.propose(command).catch((error: unknown) => error);
  assertMatch(t, refused, { typed: { detail: { $case: 'serverIsBusy' } } });
  for (const done of waiting) done({ status: 'applied', index: 1, result: { ok: true, value: 1 } });
  await Promise.all(all);
  t.equal(proposer.pending, 0);
});
