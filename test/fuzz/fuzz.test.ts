import t from 'tap';
import { allDecoders } from './decoders.js';
import { isRead } from './fuzzer.js';
import { fuzzAll } from './rounds.js';

t.test('every decoder accepts valid input', async (t) => {
  for (const decoder of allDecoders) t.ok(isRead(decoder, decoder.samples[0]), decoder.name);
});

t.test('the decoders accept or cleanly reject a total of 20,000 mutated inputs', async (t) => {
  const { inputs } = fuzzAll(allDecoders, { inputs: 20_000, milliseconds: Infinity, seed: 1 });
  t.equal(inputs, 20_000);
});
