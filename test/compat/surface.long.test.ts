import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { allowedRemovals } from './support/allowed_removals.js';
import { listExports, listTypes } from './support/library_surface.js';
import { listAlerts, listCommands, listOutputs, listSettings } from './support/program_surface.js';
import { buildRelease, previousRelease, readManifest, requiresRelease } from './support/releases.js';
import { testDirectory } from '../support/test_directory.js';

/** Nothing that the previous release offered disappears by accident (the version policy in CONTRIBUTING.md). */

const scratch = testDirectory(t);

type Surface = Readonly<Record<string, readonly string[]>>;

async function listSurface(root: string): Promise<Surface> {
  const commands: string[] = [];
  const settings: string[] = [];
  for (const program of Object.keys(readManifest(root).bin)) {
    const lines = await listCommands(root, program, scratch);
    commands.push(...lines);
    if (program !== 'skerry') settings.push(...(await listSettings(root, program, lines, scratch)));
  }
  const library = { exports: await listExports(root), types: listTypes(root) };
  return { ...library, commands, settings, alerts: listAlerts(root), ...(await listOutputs(root, commands)) };
}

/** Removed names that the manual of no release shows. */
const undocumented = ['. SkerryClient#getLocked'];

/** The lines that are missing now, without the members of something that is missing itself. */
function findRemoved(before: readonly string[], now: readonly string[]): string[] {
  const present = new Set([...now, ...undocumented]);
  const removed = [...new Set(before)].filter((line) => !present.has(line));
  const isMemberOf = (line: string, parent: string): boolean =>
    line.startsWith(parent) && /^[ .#([]/.test(line.slice(parent.length));
  return removed.filter((line) => !removed.some((parent) => isMemberOf(line, parent)));
}

function findBreakingProtoChanges(root: string): string[] {
  const config = JSON.stringify({ version: 'v1', breaking: { use: ['FILE'] } });
  const args = ['breaking', join(packageRoot, 'proto'), '--against', join(root, 'proto'), '--config', config];
  const { status, stdout, stderr } = spawnSync(join(packageRoot, 'node_modules/.bin/buf'), args, { encoding: 'utf8' });
  // buf exits with 100 if it has findings.
  if (status !== 0 && (status !== 100 || stdout === '')) throw new Error(`buf breaking failed: ${stderr}`);
  return stdout.split('\n').filter((line) => line !== '');
}

t.test(`the public surface of ${previousRelease} still exists`, requiresRelease(previousRelease), async (t) => {
  const root = await buildRelease(previousRelease);
  const now = await listSurface(packageRoot);
  const used = new Set<RegExp>();
  const isUnexpected = (line: string): boolean => {
    const allowed = allowedRemovals.find((pattern) => pattern.test(line));
    if (allowed !== undefined) used.add(allowed);
    return allowed === undefined;
  };
  for (const [part, before] of Object.entries(await listSurface(root))) {
    t.ok(before.length > 0, `${previousRelease} has ${before.length} ${part}`);
    t.strictSame(findRemoved(before, now[part] ?? []).filter(isUnexpected), [], `no other ${part} were removed`);
  }
  t.strictSame(findBreakingProtoChanges(root).filter(isUnexpected), [], 'buf finds no other breaking change');
  t.strictSame([...new Set(allowedRemovals).difference(used)], [], 'each allowed removal has happened');
});
