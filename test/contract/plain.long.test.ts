import t from 'tap';
import { checkContract, contractOptions } from './contract.js';

await t.test('every entry point keeps the contract without TLS', contractOptions, (t) => checkContract(t, false));
