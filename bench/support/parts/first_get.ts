import { setTimeout as sleep } from 'node:timers/promises';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';

/* A new process that connects, reads one key, receives its routes, and prints its CPU time in ms. */

const [placement = '', listing, shards] = process.argv.slice(2);
const before = process.cpuUsage();
const client = await KeyspaceClient.connect({ placement, listedShards: listing === 'full' ? Infinity : undefined });
await client.get('a');
while (!client.isOnDemand && client.shards().length < Number(shards)) await sleep(500);
const { user, system } = process.cpuUsage(before);
client.close();
console.log((user + system) / 1_000);
