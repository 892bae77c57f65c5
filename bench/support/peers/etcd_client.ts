import { Client, type ClientDuplexStream, credentials } from '@grpc/grpc-js';
import type { MethodDefinition, ServiceDefinition } from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import { packageRoot } from '../../../src/base/package_root.js';

interface WatchResponse {
  readonly watchId: string;
  readonly created: boolean;
  readonly events: readonly { readonly kv: { readonly value: Buffer } }[];
}

/** Returns the grpc-js definition of an etcd service that the benchmarks call. */
export function etcdService(name: 'KV' | 'Lease' | 'Maintenance' | 'Watch'): ServiceDefinition {
  const service = definition[`etcdserverpb.${name}`];
  if (service === undefined || 'format' in service) throw new Error(`etcd.proto has no service ${name}`);
  return service;
}

const definition = loadSync(`${packageRoot}/bench/support/peers/etcd.proto`, { longs: String, defaults: true });

function findMethod(service: Parameters<typeof etcdService>[0], name: string): MethodDefinition<object, object> {
  const method = etcdService(service)[name];
  if (method === undefined) throw new Error(`etcd.proto has no method ${name}`);
  return method as MethodDefinition<object, object>;
}

const put = findMethod('KV', 'Put');
const range = findMethod('KV', 'Range');
const transact = findMethod('KV', 'Txn');
const grantLease = findMethod('Lease', 'LeaseGrant');
const status = findMethod('Maintenance', 'Status');
const watch = findMethod('Watch', 'Watch');

/** A client for one etcd member. Calls are distributed round-robin over several connections. */
export class EtcdClient {
  readonly #connections: readonly Client[];
  /**
   * A separate connection for leads(), which is called before the member listens. After a refused connection,
   * gRPC fails all calls on that channel during its backoff.
   */
  readonly #probe: Client;
  #next = 0;
  #watches: EtcdWatches | null = null;

  constructor(address: string, connections: number) {
    const options = {
      'grpc.use_local_subchannel_pool': 1,
      'grpc.enable_retries': 0,
      'grpc.enable_channelz': 0,
      'grpc-node.flow_control_window': 4 * 1024 * 1024,
    };
    const connect = (): Client => new Client(address, credentials.createInsecure(), options);
    this.#connections = Array.from({ length: connections }, connect);
    this.#probe = connect();
  }

  async put(key: string, value: Buffer, lease = '0'): Promise<void> {
    await this.#call(put, { key: Buffer.from(key), value, lease });
  }

  /** Resolves with the id of a new lease. */
  async grantLease(seconds: number): Promise<string> {
    const response = await this.#call(grantLease, { TTL: seconds });
    return (response as { readonly ID: string }).ID;
  }

  /** Puts all `keys` if the key `absent` does not exist. Returns false if it exists. */
  async putUnless(absent: string, keys: readonly string[], value: Buffer): Promise<boolean> {
    const response = await this.#call(transact, {
      compare: [{ result: 0, target: 0, key: Buffer.from(absent), version: 0 }],
      success: keys.map((key) => ({ requestPut: { key: Buffer.from(key), value } })),
    });
    return (response as { readonly succeeded: boolean }).succeeded;
  }

  /** Performs a linearizable read. Returns null if the key does not exist. */
  async get(key: string): Promise<Buffer | null> {
    const response = await this.#call(range, { key: Buffer.from(key) });
    const first: unknown = (response as { readonly kvs: readonly unknown[] }).kvs[0];
    return first === undefined ? null : (first as { readonly value: Buffer }).value;
  }

  /**
   * Watches a range, or a single key if `rangeEnd` is empty. Resolves once the watch is established, with a
   * function that stops it.
   */
  watch(key: Buffer, rangeEnd: Buffer, onChange: (value: string) => void): Promise<() => void> {
    this.#watches ??= new EtcdWatches(this.#connection());
    return this.#watches.add(key, rangeEnd, onChange);
  }

  /** Returns whether this member is the leader. A leader id of '0' means that it knows of no leader. */
  async isLeader(): Promise<boolean> {
    const response = await this.#call(status, {}, this.#probe);
    const { header, leader } = response as { header: { readonly memberId: string } | null; leader: string };
    return leader !== '0' && leader === header?.memberId;
  }

  close(): void {
    this.#watches?.close();
    for (const client of [...this.#connections, this.#probe]) client.close();
  }

  #connection(): Client {
    const client = this.#connections[this.#next++ % this.#connections.length];
    if (client === undefined) throw new Error('the client has no connection');
    return client;
  }

  #call(method: MethodDefinition<object, object>, request: object, client = this.#connection()): Promise<unknown> {
    return new Promise((resolve, reject) => {
      client.makeUnaryRequest(
        method.path,
        method.requestSerialize,
        method.responseDeserialize,
        request,
        { deadline: Date.now() + 30_000 },
        (error, response: unknown) => (error === null ? resolve(response) : reject(error)),
      );
    });
  }
}

/** All watches of a client share a stream, as in etcd's own client. */
class EtcdWatches {
  readonly #stream: ClientDuplexStream<object, object>;
  /** The watches that await a creation response, in request order. */
  readonly #pending: { readonly onChange: (value: string) => void; readonly created: (id: string) => void }[] = [];
  readonly #open = new Map<string, (value: string) => void>();

  constructor(client: Client) {
    this.#stream = client.makeBidiStreamRequest(watch.path, watch.requestSerialize, watch.responseDeserialize);
    this.#stream.on('data', (response: object) => this.#onResponse(response as WatchResponse));
    // The stream fails when it is cancelled at the end of the benchmark.
    this.#stream.on('error', () => undefined);
  }

  async add(key: Buffer, rangeEnd: Buffer, onChange: (value: string) => void): Promise<() => void> {
    const id = await new Promise<string>((created) => {
      this.#pending.push({ onChange, created });
      this.#stream.write({ createRequest: { key, rangeEnd } });
    });
    return () => void this.#open.delete(id);
  }

  close(): void {
    this.#stream.cancel();
  }

  #onResponse({ watchId, created, events }: WatchResponse): void {
    const first = created ? this.#pending.shift() : undefined;
    if (first !== undefined) {
      this.#open.set(watchId, first.onChange);
      first.created(watchId);
    }
    const onChange = this.#open.get(watchId);
    for (const { kv } of events) onChange?.(kv.value.toString());
  }
}
