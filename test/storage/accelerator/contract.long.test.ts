import t from 'tap';
import { testEngineContract } from '../engine_contract.js';
import { openRocksdbFixture } from '../rocksdb_fixture.js';
import { skip } from './availability.js';

if (skip === false) testEngineContract(t, () => openRocksdbFixture(true));
else t.plan(0, skip);
