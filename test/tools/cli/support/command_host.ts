import { existsSync } from 'node:fs';
import { once } from 'node:events';
import { Readable, Writable } from 'node:stream';
import { pathToFileURL } from 'node:url';
import { must } from '../../../../src/base/assert.js';
import type * as Cli from '../../../../src/tools/cli/main.js';
import type { Ended, RunOptions } from './run_skerry.js';

/** The process behind runHosted(). It runs one command line at a time, each with new standard streams. */

export interface HostedCommand extends Pick<RunOptions, 'input' | 'env'> {
  readonly args: readonly string[];
}

const channel = must(process.channel, 'a channel to the test');
const root = must(process.argv[2], 'the root of a package');
const inherited = { ...process.env };

function replaceStream(name: 'stdin' | 'stdout' | 'stderr', value: Readable | Writable): void {
  Object.defineProperty(process, name, { value, configurable: true });
}

/** Replaces an output stream, and returns the list that collects what is written to it. */
function capture(name: 'stdout' | 'stderr'): Buffer[] {
  const chunks: Buffer[] = [];
  const write = (chunk: Buffer, _encoding: string, done: () => void): void => {
    chunks.push(chunk);
    done();
  };
  replaceStream(name, new Writable({ write }));
  return chunks;
}

async function run({ args, input = '', env }: HostedCommand): Promise<Ended> {
  // The releases up to 317fdd80 have the command in src/cli.
  const paths = ['tools/cli', 'cli'].map((folder) => `${root}/dist/src/${folder}/main.js`);
  const { main } = (await import(
    pathToFileURL(must(paths.find(existsSync), 'the compiled command')).href
  )) as typeof Cli;
  process.env = { ...inherited, ...env };
  process.exitCode = 0;
  replaceStream('stdin', Readable.from([Buffer.from(input)], { objectMode: false }));
  const stdout = capture('stdout');
  const stderr = capture('stderr');
  await main(args);
  // A command ends when its own process would exit, so one that leaves a socket or timer open still hangs.
  channel.unref();
  await once(process, 'beforeExit');
  channel.ref();
  const code = process.exitCode;
  return { code, signal: null, stdout: Buffer.concat(stdout), stderr: Buffer.concat(stderr).toString() };
}

process.on('message', (command: HostedCommand) => void run(command).then((result) => process.send?.(result)));
process.on('disconnect', () => process.exit());
