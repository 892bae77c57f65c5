import type { Test } from 'tap';
import { skipWithoutGo } from '../clients/go_toolchain.js';
import { skipWithoutPython } from '../clients/python_toolchain.js';
import { entryPointNames } from './entry_points.js';
import { guarantees } from './guarantees.js';
import { skipWithoutNginx } from './nginx.js';
import { Stage } from './stage.js';

export const contractOptions = { skip: skipWithoutGo || skipWithoutPython || skipWithoutNginx, timeout: 900_000 };

/** Checks all guarantees, or those whose text matches the regular expression in GUARANTEE. */
export async function checkContract(t: Test, hasTls: boolean): Promise<void> {
  const stage = await Stage.start(t, hasTls);
  const selection = new RegExp(process.env['GUARANTEE'] ?? '');
  for (const { text, exceptions, needsTls = {}, check } of guarantees.filter((one) => selection.test(one.text))) {
    const names = entryPointNames.filter((name) => !(name in exceptions) && (hasTls || !(name in needsTls)));
    stage.setNetwork({});
    await stage.waitUntilServing();
    await t.test(text, { timeout: contractOptions.timeout }, (t) => check(t, stage, names));
  }
}
