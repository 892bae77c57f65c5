// Bundles src/tools/backup/aws_sdk.ts with the packages that it imports, and collects their licences.
import { join, resolve } from 'node:path';
import { build } from 'esbuild';
import { formatLicences } from './bundled_licences.js';

/** Returns the paths and contents of the bundle and of its licence notice. */
export async function bundleAwsSdk(directory) {
  const { outputFiles, metafile } = await build({
    entryPoints: ['dist/src/tools/backup/aws_sdk.js'],
    outfile: join(directory, 'aws_sdk.cjs'),
    banner: { js: '// The licences of this file are in aws_sdk.licenses.txt.' },
    bundle: true,
    format: 'cjs',
    platform: 'node',
    // Only the ES modules let the bundler leave out the unused commands.
    mainFields: ['module', 'main'],
    metafile: true,
    logLevel: 'warning',
    write: false,
  });
  const contents = Buffer.from(formatLicences('aws_sdk.cjs contains', Object.keys(metafile.inputs)));
  return [...outputFiles, { path: resolve(directory, 'aws_sdk.licenses.txt'), contents }];
}
