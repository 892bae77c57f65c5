import { realpathSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import type * as Commander from 'commander';
import { must } from '../../../src/base/assert.js';

/**
 * Preloaded into a program with --import. When the program is about to parse its arguments, this writes its
 * commands, arguments, flags and environment variables to the file COMMANDS_FILE and exits.
 */
function listCommand(command: Commander.Command, path: string): string[] {
  const options = command.options.flatMap(({ long, short, envVar, argChoices = [] }) => [
    long,
    short,
    envVar === undefined ? undefined : `$${envVar}`,
    ...argChoices.map((choice) => `${long ?? ''} ${choice}`),
  ]);
  return [
    path,
    ...command.registeredArguments.map((_, index) => `${path} ARGUMENT${index + 1}`),
    ...options.flatMap((word) => (word === undefined ? [] : [`${path} ${word}`])),
    ...command.commands.flatMap((sub) =>
      [sub.name(), ...sub.aliases()].flatMap((name) => listCommand(sub, `${path} ${name}`)),
    ),
  ];
}

function printAndExit(this: Commander.Command): never {
  writeFileSync(must(process.env['COMMANDS_FILE'], 'COMMANDS_FILE'), JSON.stringify(listCommand(this, '')));
  process.exit(0);
}

// Several checkouts can share the builds of releases, which then have other packages than this file.
const require = createRequire(realpathSync(must(process.argv[1], 'a program')));
const { Command } = require('commander') as typeof Commander;
Command.prototype.parse = printAndExit;
Command.prototype.parseAsync = printAndExit;
