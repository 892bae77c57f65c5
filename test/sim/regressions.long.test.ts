import t from 'tap';
import { detectMutant } from './mutants/detect.js';
import { regressions } from './mutants/regressions.js';

// scenarios.long.test.ts shows that the same runs pass without the mutants.
for (const regression of regressions) {
  t.test(`detects the bug that ${regression.about}`, async (t) => {
    const detection = await detectMutant(regression);
    if (detection.isFound) t.pass(`${regression.name}: ${detection.evidence}`);
    else t.fail(`${regression.name} is not detected`, { output: detection.output });
  });
}
