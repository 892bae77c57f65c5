// Collects the licences of the packages whose code a bundle contains.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** Returns the distinct copyright comments at the top of the bundled modules of a package. */
function readHeaders(directory, inputs) {
  const modules = inputs.filter((file) => file.startsWith(`${directory}/`));
  return new Set(modules.flatMap((file) => /^\/\/ Copyright.*\n(?:\/\/.*\n)*/.exec(readFileSync(file, 'utf8')) ?? []));
}

function describePackage(directory, inputs) {
  const { name, version, license } = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
  const texts = readdirSync(directory)
    .filter((file) => /^(licen[cs]e|notice|copyright)/i.test(file))
    .map((file) => readFileSync(join(directory, file), 'utf8').trim());
  if (texts.length === 0) texts.push(...readHeaders(directory, inputs));
  // Some packages name the Apache License without including it, and Skerry's own LICENSE is that text.
  if (texts.length === 0 && license !== 'Apache-2.0') throw new Error(`${name} has no licence file`);
  return {
    title: `${name} ${version} (${license})`,
    text: texts.join('\n\n') || readFileSync('LICENSE', 'utf8').trim(),
  };
}

/** `inputs` are the files that esbuild has read. `subject` begins the first sentence. */
export function formatLicences(subject, inputs) {
  const directories = inputs.flatMap((file) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(file)?.[0] ?? []);
  const titlesByText = new Map();
  for (const { title, text } of [...new Set(directories)].sort().map((one) => describePackage(one, inputs))) {
    titlesByText.set(text, (titlesByText.get(text) ?? new Set()).add(title));
  }
  const sections = [...titlesByText].map(([text, titles]) => `${[...titles].join('\n')}\n\n${text}\n`);
  return [`${subject} parts of the following packages.\n`, ...sections].join(`\n${'-'.repeat(80)}\n\n`);
}
