import { Server, ServerCredentials } from '@grpc/grpc-js';
import type { sendUnaryData, ServerDuplexStream, ServerUnaryCall, UntypedServiceImplementation } from '@grpc/grpc-js';
import { appendFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { etcdService } from '../../bench/support/peers/etcd_client.js';

/**
 * A fake `etcd` command. It accepts the flags that the benchmark passes, and serves Put, Range, Txn,
 * LeaseGrant, Watch and Status from memory. The member m2 is the leader. It neither replicates nor syncs; it
 * only checks that the benchmark uses etcd's protocol correctly.
 */
if (process.argv.includes('--version')) {
  console.log('etcd Version: 0.0.0-fake\nGit SHA: none');
  process.exit(0);
}

const flag = { type: 'string' } as const;
const { values: flags } = parseArgs({
  args: process.argv.slice(2),
  strict: true,
  options: {
    name: flag,
    'data-dir': flag,
    'listen-client-urls': flag,
    'advertise-client-urls': flag,
    'listen-peer-urls': flag,
    'initial-advertise-peer-urls': flag,
    'initial-cluster': flag,
    'initial-cluster-state': flag,
    'initial-cluster-token': flag,
  },
});
const name = flags.name ?? '';
const members = (flags['initial-cluster'] ?? '').split(',').map((member) => member.split('='));
const own = members.find(([member]) => member === name);
if (own?.[1] !== flags['listen-peer-urls'] || members.length !== 3) {
  console.error(`--initial-cluster does not list ${name} at ${flags['listen-peer-urls'] ?? ''} among three`);
  process.exit(1);
}
for (const setting of Object.keys(process.env).filter((key) => key.startsWith('ETCD_'))) {
  console.error(`unexpected setting ${setting}`);
  process.exit(1);
}

type Call<Request> = ServerUnaryCall<Request, object>;
interface WatchRequest {
  readonly createRequest: { readonly key: Buffer; readonly rangeEnd: Buffer };
}
const memberId = name.slice(1);
const data = new Map<string, Buffer>();
const watchers: ((key: Buffer, value: Buffer) => void)[] = [];
let puts = 0;
let ranges = 0;

const kv: UntypedServiceImplementation = {
  put(call: Call<{ key: Buffer; value: Buffer; lease: string }>, answer: sendUnaryData<object>) {
    puts++;
    const { key, value, lease: leaseId } = call.request;
    if (leaseId !== '0' && leaseId !== '77') throw new Error('a lease that was not granted');
    data.set(key.toString('latin1'), value);
    for (const notify of watchers) notify(key, value);
    answer(null, {});
  },
  range(call: Call<{ key: Buffer; rangeEnd: Buffer; serializable: boolean }>, answer: sendUnaryData<object>) {
    ranges++;
    if (call.request.serializable) throw new Error('reads must be linearizable');
    const value = data.get(call.request.key.toString('latin1'));
    const kvs = value === undefined ? [] : [{ key: call.request.key, value }];
    answer(null, { kvs });
  },
  txn(call: Call<Transaction>, answer: sendUnaryData<object>) {
    const { compare, success } = call.request;
    const succeeded = compare.every(({ key, version }) => data.has(key.toString('latin1')) === (version !== '0'));
    if (succeeded) for (const { requestPut } of success) data.set(requestPut.key.toString('latin1'), requestPut.value);
    answer(null, { succeeded });
  },
};
interface Transaction {
  readonly compare: readonly { readonly key: Buffer; readonly version: string }[];
  readonly success: readonly { readonly requestPut: { readonly key: Buffer; readonly value: Buffer } }[];
}
const lease: UntypedServiceImplementation = {
  leaseGrant(call: Call<{ TTL: string }>, answer: sendUnaryData<object>) {
    if (Number(call.request.TTL) <= 0) throw new Error('a lease has a time');
    answer(null, { ID: '77' });
  },
};
const watch: UntypedServiceImplementation = {
  watch(call: ServerDuplexStream<WatchRequest, object>) {
    call.on('data', ({ createRequest: { key: start, rangeEnd } }: WatchRequest) => {
      const watchId = `${watchers.length}`;
      watchers.push((key, value) => {
        const isWatched =
          rangeEnd.length === 0 ? key.equals(start) : key.compare(start) >= 0 && key.compare(rangeEnd) < 0;
        if (isWatched) call.write({ watchId, events: [{ kv: { key, value } }] });
      });
      call.write({ watchId, created: true });
    });
  },
};
const maintenance: UntypedServiceImplementation = {
  status(_call: Call<object>, answer: sendUnaryData<object>) {
    answer(null, { header: { memberId }, leader: '2' });
  },
};

const server = new Server();
server.addService(etcdService('KV'), kv);
server.addService(etcdService('Lease'), lease);
server.addService(etcdService('Watch'), watch);
server.addService(etcdService('Maintenance'), maintenance);
const address = new URL(flags['listen-client-urls'] ?? '').host;
server.bindAsync(address, ServerCredentials.createInsecure(), (error) => {
  if (error === null) return;
  console.error(error.message);
  process.exit(1);
});
process.on('SIGTERM', () => {
  // Log this member's request counts for the test.
  const log = process.env['FAKE_LOG'];
  if (log !== undefined) appendFileSync(log, `${JSON.stringify({ name, puts, ranges, keys: data.size })}\n`);
  process.exit(0);
});
