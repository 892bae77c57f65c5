import type { Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { skipWithoutGo } from '../clients/go_toolchain.js';
import { skipWithoutPython } from '../clients/python_toolchain.js';
import { EmbeddedStage } from './embedded_stage.js';
import { entryPointNames } from './entry_points.js';
import { guarantees } from './guarantees.js';
import { skipWithoutNginx } from './nginx.js';
import { Stage } from './stage.js';

export const contractOptions = { skip: skipWithoutGo || skipWithoutPython || skipWithoutNginx, timeout: 900_000 };

/** All guarantees, or those whose text matches the regular expression in GUARANTEE. */
const selected = guarantees.filter(({ text }) => new RegExp(process.env['GUARANTEE'] ?? '').test(text));
const clusterEntryPoints = entryPointNames.filter((name) => name !== 'Embedded');

export async function checkContract(t: Test, hasTls: boolean): Promise<void> {
  const stage = await Stage.start(t, hasTls);
  for (const { text, exceptions, needsTls = {}, check } of selected) {
    const names = clusterEntryPoints.filter((name) => !(name in exceptions) && (hasTls || !(name in needsTls)));
    stage.setNetwork({});
    await stage.waitUntilServing();
    await t.test(text, { timeout: contractOptions.timeout }, (t) => check(t, stage, names));
  }
}

/** Each guarantee gets a new database, because a scenario may end its owner. */
export async function checkEmbeddedContract(t: Test): Promise<void> {
  for (const { text, checkEmbedded } of selected.filter(({ exceptions }) => exceptions.Embedded === undefined)) {
    await t.test(text, { timeout: contractOptions.timeout }, async (t) =>
      must(checkEmbedded, 'a scenario or an exception')(t, await EmbeddedStage.start(t), ['Embedded']),
    );
  }
}
