import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { stripVTControlCharacters } from 'node:util';
import type { Test } from 'tap';
import { must } from '../../../../src/base/assert.js';
import { eventually } from '../../../cluster/support.js';

/** This limit only detects a hang. */
const commandMsMax = 180_000;
const exitLine = /\[exit (\d+)\]\n/;

export interface CommandResult {
  readonly code: number;
  readonly output: string;
}

/** Returns what remains on a screen, without progress bars and without Bash's notices of killed jobs. */
function render(printed: string): string {
  return stripVTControlCharacters(printed)
    .replaceAll('\r\n', '\n')
    .replace(/[^\n]*\r/g, '')
    .replace(/^bash: line \d+: +\d+ Killed .*\n/gm, '');
}

/**
 * Runs Bash on a pseudo-terminal until the test ends, and returns a function that enters one command. For a
 * background job, that function waits for the first line of output.
 */
export async function startShell(t: Test, directory: string): Promise<(command: string) => Promise<CommandResult>> {
  // Bash reads from a pipe, so that it prints no prompts and keeps all jobs in one process group.
  const shell = 'stty -echo; echo $$; cat | bash -O expand_aliases';
  const env = { PATH: process.env['PATH'], TMPDIR: directory };
  const child = spawn('script', ['-qec', shell, '/dev/null'], {
    cwd: directory,
    env,
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const closed = once(child, 'close');
  let printed = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => (printed += text));
  const group = await eventually('the shell starts', () => /^(\d+)\r\n/.exec(printed), commandMsMax);
  printed = '';
  t.teardown(async () => {
    process.kill(-Number(must(group[1], 'the process group')), 'SIGKILL');
    await closed;
  });

  return (command) => {
    child.stdin.write(`${command}\necho "[exit $?]"\n`);
    const takeResult = (): CommandResult | null => {
      const text = render(printed);
      const code = exitLine.exec(text)?.[1];
      const output = text.replace(exitLine, '');
      if (code === undefined || (command.endsWith('&') && !output.endsWith('\n'))) return null;
      printed = '';
      return { code: Number(code), output };
    };
    return eventually(`${command} responds`, takeResult, commandMsMax);
  };
}
