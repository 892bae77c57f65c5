// Loaded into each process that runs test files.
import asyncHooks from 'node:async_hooks';
import { syncBuiltinESMExports } from 'node:module';
import { isMainThread } from 'node:worker_threads';
import { useSeed } from './test_seed.js';
import { reportUsage } from './test_usage.js';

// Tap tracks every promise with async hooks, so that it can attribute an unhandled error to a test, and that
// takes a fifth of the run time. Without them, an unhandled error still fails the file.
const idle = { enable: () => idle, disable: () => idle };
asyncHooks.createHook = () => idle;
syncBuiltinESMExports();

// A new store fills two log segments with zeros. The stores that tests start inherit this setting.
process.env.SKERRY_STORE_RAFT_SEGMENT_BYTES ??= String(4 * 1024 * 1024);

if (isMainThread && process.env.SKERRY_TEST_RUNNER === String(process.ppid)) {
  process.on('exit', reportUsage);
  // Tap ends a file that has a teardown as soon as no test is running. It then prints an error for each later
  // assertion or test, but exits with 0.
  const { NODE_OPTIONS } = process.env;
  const { default: root } = await import('tap');
  // Tap adds --no-warnings, which would hide what the programs that a test starts print for their users.
  if (NODE_OPTIONS === undefined) delete process.env.NODE_OPTIONS;
  else process.env.NODE_OPTIONS = NODE_OPTIONS;
  process.on('exit', () => {
    if (!root.passing()) process.exitCode ||= 1;
  });
  await useSeed(process.env.SKERRY_TEST_SEED);
}
