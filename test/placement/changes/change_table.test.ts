import t from 'tap';
import { AdminService } from '../../../src/gen/skerry/v1/admin.js';
import { changes, readOnlyCalls } from './change_table.js';

t.test('the table has every call of the service that changes something', (t) => {
  const changing = Object.keys(AdminService).filter((name) => !readOnlyCalls.test(name));
  t.strictSame(Object.keys(changes).sort(), changing.sort());
  t.end();
});
