import type { Label } from '../../../src/gen/skerry/v1/meta.js';

/** Parses labels such as `zone=a,host=h1`. */
export function parseLabels(text: string): Label[] {
  return text.split(',').map((pair) => {
    const [key = '', value = ''] = pair.split('=');
    return { key, value };
  });
}
