import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/package_root.js';
import { loadTestedBinding } from '../tested_binding.js';

export const buildScript = join(packageRoot, 'scripts/build_accelerator.js');

/** Only a system without the tools skips the tests. A source file that does not compile fails them. */
async function findReasonToSkip(): Promise<string | false> {
  if ((await loadTestedBinding()).name !== 'nxtedition') return 'the accelerator needs the nxtedition binding';
  const { stderr } = spawnSync(process.execPath, [buildScript], { encoding: 'utf8' });
  if (stderr === '') return false;
  if (/only on Linux x64|no C\+\+ compiler|headers of Node\.js/.test(stderr)) return stderr.trim();
  throw new Error(stderr);
}

export const skip = await findReasonToSkip();
