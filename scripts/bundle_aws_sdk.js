// Bundles src/tools/backup/aws_sdk.ts with the packages that it imports, and collects their licences.
import { readdirSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { build } from 'esbuild';

function describePackage(directory) {
  const { name, version, license } = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
  const texts = readdirSync(directory)
    .filter((file) => /^(licen[cs]e|notice|copyright)/i.test(file))
    .map((file) => readFileSync(join(directory, file), 'utf8').trim());
  // Some packages name the Apache License without including it, and Skerry's own LICENSE is that text.
  if (texts.length === 0 && license !== 'Apache-2.0') throw new Error(`${name} has no licence file`);
  return {
    title: `${name} ${version} (${license})`,
    text: texts.join('\n\n') || readFileSync('LICENSE', 'utf8').trim(),
  };
}

function formatLicences(inputs) {
  const directories = inputs.flatMap((file) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(file)?.[0] ?? []);
  const titlesByText = new Map();
  for (const { title, text } of [...new Set(directories)].sort().map(describePackage)) {
    titlesByText.set(text, (titlesByText.get(text) ?? new Set()).add(title));
  }
  const sections = [...titlesByText].map(([text, titles]) => `${[...titles].join('\n')}\n\n${text}\n`);
  return ['aws_sdk.cjs contains parts of the following packages.\n', ...sections].join(`\n${'-'.repeat(80)}\n\n`);
}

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
  const contents = Buffer.from(formatLicences(Object.keys(metafile.inputs)));
  return [...outputFiles, { path: resolve(directory, 'aws_sdk.licenses.txt'), contents }];
}
