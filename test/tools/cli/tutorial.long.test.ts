import { symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { packageRoot } from '../../../src/base/package_root.js';
import { freePorts, releasePorts } from '../../../src/tools/local_cluster/free_ports.js';
import { blocks } from '../../support/pages.js';
import { testDirectory } from '../../support/test_directory.js';
import { readTranscript, removeSlowStoreWarnings } from '../../support/transcripts.js';
import { noTerminal } from './support/run_skerry.js';
import { type CommandResult, startShell } from './support/shell_session.js';

/* Enters the tutorial's commands into one shell, and compares each output. Only the ports differ. */

const page = 'docs/tutorial.md';
const documentedPorts = [4000, 4101, 4102, 4103, 4104];

/** The page tells the reader to repeat these commands. All others get one attempt. */
const repeatable = /^skerry \w+ (list|health)$/;
/** The attempts outlast the two minutes for which a store on a busy machine can be marked as slow. */
const attemptsMax = 150;
const pauseMs = 1_000;

/** The numbers in these columns depend on the machine, or on the winner of an election. */
const varyingColumns = [
  ...['LEADER', 'LEADERS', 'USED', 'CAPACITY', 'HEARTBEAT', 'SIZE', 'READS/S', 'WRITES/S'],
  ...['LIVE', 'DEAD', 'PINNED', 'RESERVED'],
];

function normalizeCell(cell: string, column = ''): string {
  if (column === 'VOTERS') return cell.split(',').sort().join();
  return varyingColumns.includes(column) ? cell.replace(/^[\d.]+( \w+)?/, 'N') : cell;
}

function normalize({ code, output }: CommandResult): string {
  const rows = removeSlowStoreWarnings(output)
    .replace(/(?<="clusterId":|"(metrics|dashboard)":"[^"]*:)\d+/g, 'N')
    .replace(/(?<=has not reported for )\d+ \w+/, 'N')
    .split('\n')
    .map((line) => line.split(/ {2,}/));
  const lines = rows.map((cells) => cells.map((cell, i) => normalizeCell(cell, rows[0]?.[i])).join('  '));
  return `${lines.join('\n')}exit code ${code}`;
}

t.test('each command of the tutorial prints what the page shows', { skip: noTerminal }, async (t) => {
  const ports = await freePorts(documentedPorts.length);
  t.teardown(() => releasePorts(ports));
  const replacePorts = (text: string): string =>
    text.replace(/(?<=127\.0\.0\.1:)\d{4}\b/g, (port) =>
      String(must(ports[documentedPorts.indexOf(Number(port))], `a replacement for port ${port}`)),
    );

  const directory = testDirectory(t);
  symlinkSync(join(packageRoot, 'bin'), join(directory, 'bin'));
  for (const program of blocks(page, 'js')) {
    const name = must(/^\/\/ (\w+\.mjs)\n/.exec(program)?.[1], 'the name of a program');
    writeFileSync(join(directory, name), replacePorts(program));
  }

  const enter = await startShell(t, directory);
  const steps = readTranscript(page);
  t.ok(steps.length > 20, 'the pattern finds the commands');
  for (const { command, output } of steps) {
    const expected = normalize({ code: output.startsWith('PROBLEM') ? 1 : 0, output: replacePorts(output) });
    const attempts = repeatable.test(command) ? attemptsMax : 1;
    let result = await enter(replacePorts(command));
    for (let attempt = 1; attempt < attempts && normalize(result) !== expected; attempt++) {
      await sleep(pauseMs);
      result = await enter(replacePorts(command));
    }
    t.comment(result.output);
    // Each step builds on the previous ones.
    if (!t.equal(normalize(result), expected, command)) return;
  }
});
