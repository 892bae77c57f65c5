import assert from 'node:assert/strict';
import { renameSync } from 'node:fs';
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { Cast } from '../cast.js';
import { EmbeddedStage } from '../embedded_stage.js';
import { playStoreFault } from './store_faults.js';

/** Another database is moved to the path of the open one, whose owner then dies. */
export async function checkOtherDirectory(t: Test, stage: EmbeddedStage): Promise<void> {
  const cast = new Cast(t, stage, ['Embedded']);
  await cast.each('uses its own database', ({ client, key }) => client.run({ op: 'put', key: key('a'), value: 'own' }));
  const other = await EmbeddedStage.start(t);
  await other.owner.kill();
  renameSync(stage.directory, `${stage.directory}.moved`);
  renameSync(other.directory, stage.directory);
  await stage.owner.kill();
  const { client: stranger } = must(new Cast(t, stage, ['Embedded']).roles[0], 'a role');
  await cast.each('neither reads nor writes the other database', async ({ client, key }) => {
    await stranger.run({ op: 'put', key: key('a'), value: 'other' });
    assert.equal((await client.attempt({ op: 'get', key: key('a') })).error, 'CLIENT_CLOSED');
    assert.equal((await client.attempt({ op: 'put', key: key('a'), value: 'v' })).error, 'CLIENT_CLOSED');
    assert.equal((await stranger.run({ op: 'get', key: key('a') })).value, 'other');
  });
}

export function checkOwnerExit(t: Test, stage: EmbeddedStage): Promise<void> {
  return playStoreFault(t, new Cast(t, stage, ['Embedded']), () => stage.owner.kill('SIGTERM'));
}
