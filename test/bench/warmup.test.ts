import t from 'tap';
import { compilerTurnSeconds } from '../../bench/support/limits.js';
import { warmUpUntilCompiled } from '../../bench/support/warmup.js';

/** Each case lists the compilations per second of its turns. One without any has no V8. */
async function warmUp(rates: Record<string, number[]>, turnsMax: number): Promise<[string, string[]]> {
  let turns = '';
  const compiling = await warmUpUntilCompiled(Object.keys(rates), turnsMax * compilerTurnSeconds, (name) => {
    turns += name;
    return Promise.resolve(rates[name]?.shift() ?? null);
  });
  return [turns, compiling];
}

t.test('a case runs until V8 has stopped compiling, and a peer as long as the longest', async (t) => {
  t.strictSame(await warmUp({ p: [], a: [900, 0], b: [900, 90, 0] }, 9), ['pabpabpb', []]);
});

t.test('the limit ends a warm-up, which names the unfinished cases', async (t) => {
  t.strictSame(await warmUp({ a: [0], b: [900, 900, 900], p: [] }, 2), ['abpbp', ['b']]);
});

t.test('a missing trace does not pass for a finished warm-up', async (t) => {
  await t.rejects(warmUp({ a: [], p: [] }, 2), /no process has recorded/);
});
