import t from 'tap';
import { testEngineContract } from './engine_contract.js';
import { openRocksdbFixture } from './rocksdb_fixture.js';

testEngineContract(t, () => openRocksdbFixture(false));
