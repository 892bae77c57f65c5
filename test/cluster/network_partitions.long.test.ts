import t from 'tap';
import { runSeeds } from './faults/fault_run.js';
import { missingForNamespaces, NamespaceNetwork } from './faults/namespace_network.js';

/** Real processes in network namespaces that nftables rules partition. faults/fault_run.ts describes the run. */
t.setTimeout(40 * 60_000);
const missing = missingForNamespaces();
if (missing === null) await runSeeds(t, [2], () => NamespaceNetwork.create());
else t.pass('network partitions', { skip: missing });
