import { type ChildProcess, fork } from 'node:child_process';
import { packageRoot } from '../../../../src/base/package_root.js';
import type { HostedCommand } from './command_host.js';
import type { Ended } from './run_skerry.js';

/** One process for each package root. */
const hosts = new Map<string, ChildProcess>();
let previous: Promise<unknown> = Promise.resolve();

/**
 * Runs a `skerry` command like runSkerry(), but in one process that all commands of the test file share,
 * because loading the modules costs far more than most commands do. The commands run one at a time. Use
 * runSkerry() for a command that needs signals, a terminal or child processes. `root` selects the package,
 * such as a built release.
 */
export function runHosted(
  args: readonly string[],
  options: Omit<HostedCommand, 'args'> = {},
  root = packageRoot,
): Promise<Ended> {
  const result = previous.then(() => send(root, { args, ...options }));
  previous = result;
  return result;
}

function send(root: string, command: HostedCommand): Promise<Ended> {
  const child =
    hosts.get(root) ??
    fork(new URL('command_host.js', import.meta.url), [root], {
      env: { ...process.env, SKERRY_PLACEMENT: undefined, SKERRY_PROFILE: undefined, SKERRY_KEYSPACE: undefined },
      execArgv: [],
      serialization: 'advanced',
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    });
  hosts.set(root, child);
  return new Promise((resolve, reject) => {
    const onExit = (code: number | null): void =>
      reject(new Error(`the host exited with code ${code} during: skerry ${command.args.join(' ')}`));
    child.ref();
    child.once('exit', onExit).once('message', (result: Ended) => {
      // An idle host must not keep the test alive. It exits when the test does.
      child.off('exit', onExit).unref();
      child.channel?.unref();
      resolve(result);
    });
    child.send(command);
  });
}
