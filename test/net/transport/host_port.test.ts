import t from 'tap';
import { isWildcard } from '../../../src/net/transport/port/host_port.js';

t.test('wildcard addresses are distinguished from addresses that can be dialled', async (t) => {
  for (const address of ['0.0.0.0:4100', '[::]:4100', '[::0]:1', '[0:0:0:0:0:0:0:0]:1', '0:1']) {
    t.ok(isWildcard(address), address);
  }
  for (const address of ['127.0.0.1:1', '10.0.0.0:1', '[::1]:1', '[fd00::]:1', 'store1:4100', 'no address']) {
    t.notOk(isWildcard(address), address);
  }
});
