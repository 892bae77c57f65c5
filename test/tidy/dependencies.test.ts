import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { z } from 'zod';
import { packageRoot } from '../../src/base/package_root.js';

const read = (path: string): string => readFileSync(join(packageRoot, path), 'utf8');
const versions = z.record(z.string(), z.string()).default({});
const manifest = z.object({ dependencies: versions, peerDependencies: versions });
const lockFile = z.object({
  packages: z.record(
    z.string(),
    z.object({ resolved: z.string().optional(), hasInstallScript: z.boolean().optional() }),
  ),
});
const readManifest = (path: string): z.infer<typeof manifest> => manifest.parse(JSON.parse(read(path)));
const readLocked = (path: string): z.infer<typeof lockFile>['packages'] =>
  lockFile.parse(JSON.parse(read(path))).packages;

t.test('only known packages run an install script, and the development engine is not among them', async (t) => {
  const locked = Object.entries(readLocked('package-lock.json'));
  t.strictSame(
    locked.filter(([, { hasInstallScript }]) => hasInstallScript).map(([path]) => path.replace('node_modules/', '')),
    ['', '@bufbuild/buf', '@nxtedition/rocksdb', 'esbuild', 'msgpackr-extract', 'protobufjs'],
  );
});

t.test('a clone gets the version of the development engine that users get, in one directory', async (t) => {
  const { rocksdb } = readManifest('package.json').peerDependencies;
  t.strictSame(readManifest('scripts/dev_engine/package.json').dependencies, { rocksdb });
  const paths = Object.keys(readLocked('scripts/dev_engine/package-lock.json'));
  t.strictSame(
    paths.filter((path) => !path.startsWith('node_modules/rocksdb/')),
    ['', 'node_modules/rocksdb'],
  );
});

t.test('the lock files name no registry', async (t) => {
  for (const path of ['package-lock.json', 'scripts/dev_engine/package-lock.json']) {
    t.strictSame(
      Object.values(readLocked(path)).flatMap(({ resolved }) => resolved ?? []),
      [],
      path,
    );
  }
});

t.test('the workflows pin each action to a commit', async (t) => {
  const files = readdirSync(join(packageRoot, '.github'), { recursive: true, encoding: 'utf8' });
  const actions = files
    .filter((file) => file.endsWith('.yml'))
    .flatMap((file) => read(join('.github', file)).match(/(?<=uses: )[^.].*/g) ?? []);
  t.ok(actions.length > 0);
  t.strictSame(
    actions.filter((action) => !/@[0-9a-f]{40} # v[\d.]+$/.test(action)),
    [],
  );
});
