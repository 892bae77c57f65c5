import { must } from '../../src/base/assert.js';
import { bindingNames, loadBinding, type LoadedBinding } from '../../src/storage/rocksdb/load_binding.js';

const requested = process.env['SKERRY_STORE_ENGINE_BINDING'];

/** Set by the same environment variable as in stores. By default, tests use the first binding that loads. */
export const testedBinding =
  requested === undefined
    ? undefined
    : must(
        bindingNames.find((name) => name === requested),
        `a binding ${requested}`,
      );

export function loadTestedBinding(): Promise<LoadedBinding> {
  return loadBinding(testedBinding === undefined ? bindingNames : [testedBinding]);
}
