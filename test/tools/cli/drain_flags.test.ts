import { CommanderError } from 'commander';
import t from 'tap';
import { CommandError, exitCodes } from '../../../src/tools/cli/command_errors.js';
import { storeDrainCommand } from '../../../src/tools/cli/commands/store_drain.js';

const flags = ['--cancel', '--dry-run', '--force', '--leaders-only', '--status', '--wait'];

/** The sets of flags of which the command could not obey all. */
const contradictions = [
  ['--status', '--cancel'],
  ['--status', '--dry-run'],
  ['--status', '--force'],
  ['--status', '--wait'],
  ['--cancel', '--dry-run'],
  ['--cancel', '--force'],
  ['--leaders-only', '--dry-run', '--force'],
];

/** Parses the flags with an action that connects to nothing. */
async function classify(given: readonly string[]): Promise<'runs' | 'usage'> {
  const command = storeDrainCommand()
    .exitOverride()
    .configureOutput({ writeErr: () => undefined })
    .action(() => undefined);
  try {
    await command.parseAsync(['3', ...given], { from: 'user' });
    return 'runs';
  } catch (error) {
    if (error instanceof CommanderError && error.code === 'commander.conflictingOption') return 'usage';
    if (error instanceof CommandError && error.exitCode === exitCodes.usage) return 'usage';
    throw error;
  }
}

t.test('exactly the contradictory combinations of flags are usage errors', async (t) => {
  for (let mask = 0; mask < 2 ** flags.length; mask++) {
    const given = flags.filter((_, at) => (mask >> at) % 2 === 1);
    const isContradictory = contradictions.some((some) => some.every((flag) => given.includes(flag)));
    t.equal(await classify(given), isContradictory ? 'usage' : 'runs', `store drain 3 ${given.join(' ')}`);
  }
});
