import { must } from '../../src/base/assert.js';
import type { Prng } from '../../src/base/prng.js';
import type { Machine } from '../../src/testing/machines/machine.js';

/** Stops the machines and deals their addresses out again. Returns the machines, which the caller must boot. */
export function permuteAddresses(machines: readonly Machine[], prng: Prng): readonly Machine[] {
  const addresses = machines.map(({ address }) => address);
  for (const machine of machines) {
    if (prng.chance(0.5)) machine.kill();
    else machine.powerCut();
  }
  for (const machine of machines)
    machine.address = must(addresses.splice(prng.int(0, addresses.length - 1), 1)[0], 'an address');
  return machines;
}
