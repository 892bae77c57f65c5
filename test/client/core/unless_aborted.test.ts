import { getEventListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import t from 'tap';
import { unlessAborted } from '../../../src/client/core/abort_signals.js';
import { assertRejects } from '../../support/assertions.js';

t.test('passes on the outcome of the work, and leaves nothing attached to the signal', async (t) => {
  const { signal } = new AbortController();
  t.equal(await unlessAborted(Promise.resolve(7), signal), 7);
  await assertRejects(t, unlessAborted(Promise.reject(new Error('failed')), signal), { message: 'failed' });
  t.strictSame(getEventListeners(signal, 'abort'), []);
});

t.test('resolves with null on an abort, even if the abort also makes the work fail', async (t) => {
  const controller = new AbortController();
  const { signal } = controller;
  const wait = (): Promise<string | null> => unlessAborted(sleep(3_600_000, 'done', { signal }), signal);
  const waiting = [wait(), unlessAborted(new Promise<string>(() => undefined), signal)];
  controller.abort();
  t.strictSame(await Promise.all([...waiting, wait()]), [null, null, null]);
});
