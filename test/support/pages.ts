import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot } from '../../src/base/package_root.js';

export const manualPages = [
  'README.md',
  ...readdirSync(join(packageRoot, 'docs')).map((name) => `docs/${name}`),
].filter((page) => page.endsWith('.md'));

/** Returns the code blocks of a documentation page, including the indented ones in lists. */
export function readBlocks(page: string): { language: string; code: string }[] {
  const matches = readFileSync(join(packageRoot, page), 'utf8').matchAll(/^( *)```(\S*)\n(.*?)^\1```/gms);
  return Array.from(matches, ([, indent = '', language = '', code = '']) => ({
    language,
    code: code.replace(new RegExp(`^${indent}`, 'gm'), ''),
  }));
}

/** Returns the code blocks of one language in a documentation page. */
export function blocks(page: string, language: string): string[] {
  return readBlocks(page).flatMap((block) => (block.language === language ? [block.code] : []));
}
