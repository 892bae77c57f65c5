import t from 'tap';
import { runSeeds } from './faults/fault_run.js';
import { missingForNamespaces, NamespaceNetwork } from './faults/namespace_network.js';

/** Real processes in network namespaces that nftables rules partition. See docs/internals/testing.md. */
t.setTimeout(40 * 60_000);
const missing = missingForNamespaces();
if (missing === null) await runSeeds(t, [2], () => NamespaceNetwork.create());
else t.pass('network partitions', { skip: missing });
