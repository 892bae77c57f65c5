import { join } from 'node:path';
import { Writable } from 'node:stream';
import { pathToFileURL } from 'node:url';
import { must } from '../../../src/base/assert.js';
import type * as Cli from '../../../src/cli/main.js';
import type { Ended } from '../../cli/support/run_skerry.js';

/**
 * A child process that runs the `skerry` command of a package once for each message: `command_host.js ROOT`.
 * Loading the command takes far more CPU time than running it, and the compatibility tests run it hundreds of
 * times. Each run has its own environment, output, exit code and connections.
 */

export interface CommandRequest {
  readonly args: readonly string[];
  readonly env: NodeJS.ProcessEnv;
}

/** Replaces a standard stream, and returns the list that receives its output. */
function capture(name: 'stdout' | 'stderr'): Buffer[] {
  const chunks: Buffer[] = [];
  const value = new Writable({
    write(chunk: Buffer, _encoding, done): void {
      chunks.push(chunk);
      done();
    },
  });
  Object.defineProperty(process, name, { value, configurable: true });
  return chunks;
}

async function run({ args, env }: CommandRequest): Promise<Ended> {
  const url = pathToFileURL(join(must(process.argv[2], 'the root of a package'), 'dist/src/cli/main.js'));
  const { main } = (await import(url.href)) as typeof Cli;
  const [stdout, stderr] = [capture('stdout'), capture('stderr')];
  process.env = env;
  process.exitCode = 0;
  await main(args);
  const output = { stdout: Buffer.concat(stdout), stderr: Buffer.concat(stderr).toString() };
  return { code: process.exitCode, signal: null, ...output };
}

process.on('message', (request: CommandRequest) => void run(request).then((result) => process.send?.(result)));
process.on('disconnect', () => process.exit(0));
