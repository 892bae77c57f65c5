import { dirname } from 'node:path';
import { must } from '../../src/base/assert.js';
import { installTools } from '../packages/tools.js';

/* Installs the major version of Node.js that the argument names, and prints its directory for the PATH. */

const name = `Node.js ${process.argv[2] ?? ''}.`;
const { runtimes } = await installTools();
const [, [program]] = must(
  [...runtimes].find(([runtime]) => runtime.startsWith(name)),
  `${name}x among the tools`,
);
console.log(dirname(program));
