// Runs the test files that SKERRY_TEST_FILES lists, one after the other, so that they share the cost of
// loading and optimizing the product's code. Each file gets its own top-level test as the default export of
// 'tap', and writes the same output as in a process of its own.
import { once } from 'node:events';
import { register } from 'node:module';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import root, { Test } from 'tap';
import { useSeed } from './test_seed.js';
import { nextFileLine, reportUsage } from './test_usage.js';

const files = JSON.parse(process.env.SKERRY_TEST_FILES);
const timeout = root.options.timeout;
root.setTimeout(0);

/** A group of this many files loads most of the product, which takes half the time before the hook is registered. */
const preloadFilesMin = 50;
if (files.length >= preloadFilesMin) await import('../dist/src/testing/index.js');
register('./test_host_hooks.js', import.meta.url);

/** The time that a file's sockets and timers may stay open after its last test. */
const exitMsMax = 60_000;

function reportLeak() {
  console.error(`the tests have ended, but these are still open: ${process.getActiveResourcesInfo().join(', ')}`);
  process.exit(1);
}

for (const { file, seed } of files) {
  await useSeed(seed);
  const test = new Test({ name: file, timeout, cb: () => import(pathToFileURL(file).href) });
  test.testdirName = resolve('.tap/fixtures', file.replaceAll('/', '-'));
  globalThis[Symbol.for('skerry.test')] = test;
  test.on('data', (chunk) => process.stdout.write(chunk));
  let leakTimer;
  test.runMain(() => (leakTimer = setTimeout(reportLeak, exitMsMax).unref()));
  // A file ends when its own process would exit, so one that leaves a socket or timer open fails.
  await once(process, 'beforeExit');
  if (!test.results) test.endAll();
  clearTimeout(leakTimer);
  // The runner gives the remaining files a new process, because a failed test may have left anything behind.
  if (!test.results?.ok) process.exitCode = 1;
  if (!test.results?.ok || file === files.at(-1).file) break;
  reportUsage();
  process.stdout.write(`${nextFileLine}\n`);
  // Without more work in the event loop, 'beforeExit' would not be emitted again.
  await new Promise((resolve) => setImmediate(resolve));
}
