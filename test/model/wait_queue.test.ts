import * as fc from 'fast-check';
import t from 'tap';
import { type Footprint, rangeContains } from '../../src/model/footprint.js';
import { Claim, WaitQueue } from '../../src/model/wait_queue.js';

const key = fc.constantFrom('a', 'b', 'c', 'd');
const keys = fc.uniqueArray(key, { maxLength: 2 }).map((list) => new Set(list));
const range = fc.record({ start: key, end: fc.constantFrom('', 'c', 'e'), prefix: fc.constant('') });
const footprint = fc.record({ reads: keys, writes: keys, ranges: fc.array(range, { maxLength: 1 }) });

function writesWhatItReads(writer: Footprint, { reads, ranges }: Footprint): boolean {
  return [...writer.writes].some((one) => reads.has(one) || ranges.some((span) => rangeContains(span, one)));
}

t.test('a claim is granted exactly when no earlier claim conflicts with it', async () => {
  const property = fc.property(fc.array(fc.oneof(footprint, fc.nat()), { maxLength: 40 }), (steps) => {
    const queue = new WaitQueue();
    const claims: Claim[] = [];
    for (const step of steps) {
      if (typeof step !== 'number') {
        const claim = new Claim(step, () => undefined);
        claims.push(claim);
        queue.add(claim);
      } else for (const claim of claims.splice(step % (claims.length + 1), 1)) queue.release(claim);
      for (const [at, { state, footprint: own }] of claims.entries()) {
        const earlier = claims.slice(0, at).map((claim) => claim.footprint);
        const isBlocked = earlier.some((other) => writesWhatItReads(own, other) || writesWhatItReads(other, own));
        if (state !== (isBlocked ? 'waiting' : 'granted')) return false;
      }
    }
    return queue.size === claims.length;
  });
  await fc.assert(property, { numRuns: 500 });
});
