import { comparison } from './support/peers/key_value.js';

/** `npm run bench -- get` measures linearizable gets of preloaded keys. It has the options of `put`. */
export const run = comparison('get', (target, key) => target.get(key));
