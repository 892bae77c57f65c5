import t from 'tap';
import { skip } from '../../storage/accelerator/availability.js';
import { testDiskSpace } from './run.js';

testDiskSpace(t, { name: 'with the accelerator', storeFlags: [], factor: 1.5, skip });
