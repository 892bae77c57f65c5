import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { extname, join } from 'node:path';
import { packageRoot } from '../../src/base/package_root.js';

export interface Asset {
  readonly type: string;
  readonly content: Buffer;
}

const types: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.svg': 'image/svg+xml',
  '.js': 'text/javascript; charset=utf-8',
  '.mjs': 'text/javascript; charset=utf-8',
};

export type Assets = ReadonlyMap<string, Asset>;

/**
 * Reads the dashboard's static files, keyed by URL path: the pages of src/tools/dashboard and the modules
 * that they import. The files are read once, so a request can never reach any other file on the disk.
 * @throws Error if the package is incomplete
 */
export function readAssets(): Assets {
  const assets = new Map<string, Asset>();
  const add = (path: string, file: string): void => {
    const type = types[extname(file)] ?? 'application/octet-stream';
    assets.set(path, { type, content: readFileSync(file) });
  };
  const sources = join(packageRoot, 'src', 'tools', 'dashboard');
  const compiled = join(packageRoot, 'dist', 'src', 'tools', 'dashboard');
  if (!existsSync(join(compiled, 'main.js'))) throw new Error('the dashboard is not built: run npm run build');
  add('/', join(sources, 'index.html'));
  for (const name of ['style.css', 'icon.svg']) add(`/${name}`, join(sources, name));
  for (const name of readdirSync(compiled)) if (name.endsWith('.js')) add(`/${name}`, join(compiled, name));
  const textForm = join(packageRoot, 'dist', 'src', 'model', 'text_form');
  for (const name of readdirSync(textForm))
    if (name.endsWith('.js')) add(`/model/text_form/${name}`, join(textForm, name));
  // The pages import these libraries from vendor/. In src/tools/dashboard, that directory has only their
  // types.
  const { resolve } = createRequire(import.meta.url);
  add('/vendor/preact.js', resolve('preact'));
  add('/vendor/uplot.js', resolve('uplot/dist/uPlot.esm.js'));
  add('/vendor/uplot.css', resolve('uplot/dist/uPlot.min.css'));
  return assets;
}
