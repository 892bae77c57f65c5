import { resolve } from 'node:path';
import type { Command } from 'commander';
import type { EmbeddedHandle } from '../../embedded/attachment.js';
import { isDatabase } from '../../embedded/layout.js';
import { openTimeoutMsDefault } from '../../embedded/limits.js';
import type { CommonOptions } from './command_context.js';
import { CommandError, exitCodes } from './command_errors.js';
import { checkPaths } from './path_arguments.js';

/** These commands use no connection, and some need the directory for themselves. */
const standaloneCommands = /^(serve|playground|cert|deploy|store (inspect|salvage)|recover placement)( |$)/;
/** These commands create a missing database. For all others, its path is probably mistyped. */
const creatingCommands = /^backup restore( |$)/;

/** Keeps one of the options that say where the data is. A flag takes precedence over a variable. */
function chooseTarget(root: Command): void {
  const isFlag = (name: string): boolean => root.getOptionValueSource(name) === 'cli';
  const given = ['profileFile', 'placement', 'database'].filter((name) => (root.getOptionValue(name) ?? '') !== '');
  const [chosen, rival] = given.some(isFlag) ? given.filter(isFlag) : given;
  if (rival !== undefined) {
    const flags = `--${chosen} or --${rival}`.replace('profileFile', 'profile-file');
    throw new CommandError(exitCodes.usage, `specify either ${flags}, or one of their variables`);
  }
  if (chosen === 'profileFile' && ['tlsCa', 'tlsCert', 'tlsKey', 'tlsServername'].some(isFlag)) {
    throw new CommandError(exitCodes.usage, 'a profile replaces the --tls-* flags: omit those, or pass --placement');
  }
  for (const name of given) if (name !== chosen) root.setOptionValue(name, '');
}

/**
 * Attaches to the embedded database that `--database` names, as open() does, and gives its connection to the
 * commands. Returns null if the command uses a cluster.
 */
export async function attachDatabase(root: Command): Promise<Pick<EmbeddedHandle, 'explain' | 'release'> | null> {
  if (standaloneCommands.test(root.args.join(' '))) return null;
  chooseTarget(root);
  const { database = '' } = root.opts<CommonOptions>();
  if (database === '') return null;
  checkPaths([database]);
  if (!isDatabase(database) && !creatingCommands.test(root.args.join(' '))) {
    throw new CommandError(exitCodes.notFound, `${resolve(database)} is not an embedded database: check --database`);
  }
  const { attach } = await import('../../embedded/attachment.js');
  let handle: EmbeddedHandle | undefined;
  const open = async (): Promise<void> => {
    handle = await attach(database, openTimeoutMsDefault);
    root.setOptionValue('embedded', handle.connection);
  };
  if (isDatabase(database)) await open();
  else root.setOptionValue('createDatabase', open);
  return { explain: (error) => handle?.explain(error) ?? error, release: async () => handle?.release() };
}
