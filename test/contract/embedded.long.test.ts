import t from 'tap';
import { checkEmbeddedContract } from './contract.js';

t.setTimeout(900_000);

await checkEmbeddedContract(t);
