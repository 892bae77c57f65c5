import type { FocusName } from '../focus.js';
import type { ScenarioName } from '../scenarios/scenarios.js';

/**
 * A bug that the simulator must detect. It is injected by patching one compiled file, so the product needs no
 * switch for it.
 */
export interface SimMutant {
  readonly name: string;
  readonly area:
    | 'core'
    | 'durability'
    | 'routing'
    | 'sessions'
    | 'reads'
    | 'membership'
    | 'placement'
    | 'merge'
    | 'watches'
    | 'transactions'
    | 'collections'
    | 'history'
    | 'expiry'
    | 'locks'
    | 'time';
  /** The path relative to the directory of compiled files. */
  readonly file: string;
  /** The text to replace, which must occur exactly once in the file. */
  readonly find: string;
  readonly replace: string;
  readonly about: string;
  /**
   * What detects it: a scenario with any seed, or one of a number of consecutive seeds with a focus. If the
   * simulator cannot, this names a test that does, as `store/faults` for test/store/faults.test.ts. A
   * random test runs up to `seeds` consecutive seeds.
   */
  readonly foundBy:
    | { readonly scenario: ScenarioName; readonly stores?: number }
    | { readonly focus: FocusName; readonly steps?: number; readonly attempts: number }
    | { readonly test: string; readonly seeds?: number };
}
