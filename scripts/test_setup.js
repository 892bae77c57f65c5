// Loaded before each test file to disable async hooks. Tap uses them to track every promise, so that it can
// attribute an unhandled error to a test, and that takes a fifth of the run time. Without them, an unhandled
// error still fails the file.
import asyncHooks from 'node:async_hooks';
import { syncBuiltinESMExports } from 'node:module';

const idle = { enable: () => idle, disable: () => idle };
asyncHooks.createHook = () => idle;
syncBuiltinESMExports();

// A new store fills two log segments with zeros. The stores that tests start inherit this setting.
process.env.SKERRY_STORE_RAFT_SEGMENT_BYTES ??= String(4 * 1024 * 1024);
