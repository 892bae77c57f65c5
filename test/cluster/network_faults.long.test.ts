import t from 'tap';
import { runSeeds } from './faults/fault_run.js';
import { ProxyNetwork } from './faults/proxy_network.js';

/** Real processes behind faulty TCP proxies. It needs no root. faults/fault_run.ts describes the run. */
t.setTimeout(40 * 60_000);
if (process.platform === 'linux') await runSeeds(t, [1, 2], () => Promise.resolve(new ProxyNetwork()));
else t.pass('network faults', { skip: 'it needs Linux, where /proc lists the sockets of a process' });
