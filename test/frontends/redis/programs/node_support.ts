import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { packageRoot } from '../../../../src/base/package_root.js';

/** The settings and helpers that the Node.js programs share. main.ts describes how a program is run. */
export const url = process.env['REDIS_URL'] ?? '';
export const hasFault = process.env['FAULT'] === 'kill';
/** A program that makes no progress for this long has failed. */
const standstillMsMax = 60_000;

/** Loads a package that main.ts has installed. */
export const loadPackage: (name: string) => unknown = createRequire(join(packageRoot, '.build/redis-programs/'));

export function scaled(count: number): number {
  return Math.ceil(count * Number(process.env['SCALE']));
}

/** Waits until `count` returns `total`. */
export async function waitForCount(total: number, count: () => number, describe = (): string => ''): Promise<void> {
  for (let [last, changedAtMs] = [count(), Date.now()]; last < total;) {
    await sleep(50);
    if (count() > last) [last, changedAtMs] = [count(), Date.now()];
    assert(Date.now() - changedAtMs < standstillMsMax, `stopped at ${last} of ${total} ${describe()}`);
  }
}
