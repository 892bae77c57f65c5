import { pathToFileURL } from 'node:url';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { checkFirstSteps } from '../packages/first_steps.js';
import { Projects } from '../packages/projects.js';

/*
 * A release check that installs the commit itself from its git URL, outside the checkout. The test in
 * test/packages saves time with a copy that has fewer development dependencies, and runs no tour.
 */

t.setTimeout(1_500_000);
t.test('the commit works when installed from its git URL', { timeout: 1_500_000 }, async (t) => {
  const projects = new Projects();
  t.teardown(() => projects.remove());

  const commit = (await projects.succeeds(t, packageRoot, 'git', ['rev-parse', 'HEAD'])).trim();
  const url = `git+${pathToFileURL(packageRoot).href}#${commit}`;
  const directory = await projects.createWith(t, 'app', ['npm', 'install', '--allow-git=root', url]);
  if (t.passing()) await checkFirstSteps(t, projects, directory);
});
