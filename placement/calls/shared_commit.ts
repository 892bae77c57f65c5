import { must } from '../../src/base/assert.js';
import type { PlacementCommand } from '../state/commands.js';
import type { ChangeContext, Propose } from './changes.js';

export interface PreparedChange<Body> {
  readonly ctx: ChangeContext<Body>;
  /** It includes the effects of the changes before this one. */
  readonly command: PlacementCommand;
  readonly response: Body;
}

/**
 * Commits changes with the command of the last one, which carries the records of all. They all succeed or fail
 * together.
 * @throws TypedFailure
 */
export async function commitTogether<Body>(changes: readonly PreparedChange<Body>[]): Promise<void> {
  const commands: PlacementCommand[] = [];
  let proposal: Promise<number> | undefined;
  const proposeAll = (): Promise<number> => {
    const earlierClaims = commands.slice(0, -1).flatMap(({ claim }) => claim ?? []);
    const last = must(commands[changes.length - 1], 'the command of every change');
    const { proposer } = must(changes[0], 'a change').ctx.member;
    return proposer.propose(earlierClaims.length === 0 ? last : { ...last, earlierClaims });
  };
  // commit() calls this before its first await, so all commands have arrived by the next microtask.
  const collect: Propose = (command) => {
    commands.push(command);
    return (proposal ??= Promise.resolve().then(proposeAll));
  };
  await Promise.all(changes.map(({ ctx, command, response }) => ctx.commit(command, response, collect)));
}
