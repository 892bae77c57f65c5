import { z } from 'zod';
import { bindingNames, loadBinding, type LoadedBinding } from '../../src/engine/rocksdb/load_binding.js';

/** Set by the same environment variable as in stores. By default, tests use the first binding that loads. */
export const testedBinding = z.enum(bindingNames).optional().parse(process.env['SKERRY_STORE_ENGINE_BINDING']);

export function loadTestedBinding(): Promise<LoadedBinding> {
  return loadBinding(testedBinding === undefined ? bindingNames : [testedBinding]);
}
