import t from 'tap';
import { failedAssertion, readDetection } from './detect.js';

t.test('a failed assertion detects a mutant, and a timeout does not', async (t) => {
  const isFound = (title: string) =>
    readDetection(`    ok 1 - first\n    not ok 2 - ${title}\nnot ok 1 - the test\n`, failedAssertion).isFound;
  t.equal(isFound('should be equal'), true);
  t.equal(isFound('timeout!'), false);
});
