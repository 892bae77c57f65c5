import { registerHooks } from 'node:module';
import type { SimMutant } from './mutant.js';

/** Changes one compiled file as it is loaded. The file on disk stays as it is. */
export function plant({ name, file, find, replace }: Pick<SimMutant, 'name' | 'file' | 'find' | 'replace'>): void {
  registerHooks({
    load: (url, context, nextLoad) => {
      const loaded = nextLoad(url, context);
      if (!url.endsWith(`/dist/${file}`)) return loaded;
      const source = Buffer.from(loaded.source as string).toString();
      const places = source.split(find).length - 1;
      if (places !== 1) throw new Error(`mutant ${name}: its text occurs ${places} times in ${file}`);
      return { ...loaded, source: source.replace(find, () => replace) };
    },
  });
}
