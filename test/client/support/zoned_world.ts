import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { connect, type ConnectOptions, type CreateKeyspaceOptions, type Kv } from '../../../src/client/index.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import { SimWorld } from './sim_world.js';

/** A SimWorld in which each store is a zone with the store's name. One store leads all shards. */
export interface ZonedWorld {
  readonly world: SimWorld;
  readonly leader: StoreMachine;
  readonly near: StoreMachine;
  readonly other: StoreMachine;
  /** A client without a locality, and one in the zone of `near`. */
  readonly writer: Kv;
  readonly reader: Kv;
  /** Connects another client. `distancesMs` adds to its round trips to some stores, and may change later. */
  readonly open: (options?: Partial<ConnectOptions>, distancesMs?: Map<StoreMachine, number>) => Promise<Kv>;
  /** Cuts a store off from the other servers, but not from the clients. */
  readonly isolate: (machine: StoreMachine) => void;
}

/** Runs a test in a new world while advancing its virtual time. */
export function testInZones(
  t: Test,
  name: string,
  body: (t: Test, zones: ZonedWorld) => Promise<void>,
  keyspace: CreateKeyspaceOptions = { splitKeys: [] },
): void {
  void t.test(name, async (t) => {
    const world = await SimWorld.start(keyspace, (stores) => {
      for (const store of stores) store.labels = [{ key: 'zone', value: store.name }];
    });
    const { cluster } = world;
    const [leader, near, other] = cluster.stores;
    if (leader === undefined || near === undefined || other === undefined) throw new Error('three stores are needed');
    await world.admin(async (admin) => {
      await admin.setSettings({ 'pause.balancing': '1h' });
      for (const shardId of world.shardIds()) {
        if (world.leaderOf(shardId) !== leader)
          await admin.transferLeader({ shardId, storeId: leader.storeId, wait: true });
      }
    });
    const open: ZonedWorld['open'] = (options = {}, distancesMs = new Map()) => {
      const base = world.options();
      const dial: ConnectOptions['dial'] = (address) => {
        const channel = must(base.dial, 'a dial')(address);
        const store = cluster.stores.find((one) => one.name === address);
        const duplex = channel.duplex.bind(channel);
        channel.duplex = (method, handlers) =>
          duplex(method, {
            ...handlers,
            frame: (frame) =>
              void world.clock.addTimer((store && distancesMs.get(store)) ?? 0, () => handlers.frame(frame)),
          });
        return channel;
      };
      return connect({ ...base, dial, ...options });
    };
    const isolate = ({ name }: StoreMachine): void => {
      for (const server of cluster.machines.filter((one) => one.name !== name)) {
        cluster.net.cut(name, server.name);
        cluster.net.cut(server.name, name);
      }
    };
    const writer = await world.resolve(open());
    const reader = await world.resolve(open({ locality: { zone: near.name } }));
    await world.clock.resolve(body(t, { world, leader, near, other, writer, reader, open, isolate }), 600_000);
  });
}

export function countersOf({ store }: StoreMachine): NonNullable<StoreMachine['store']>['kv']['counters'] {
  return must(store, 'a running store').kv.counters;
}

/** Returns the result of a call, and the virtual time that it took. */
export async function timed<T>({ clock }: SimWorld, call: Promise<T>): Promise<{ result: T; tookMs: number }> {
  const startMs = clock.nowMs;
  return { result: await call, tookMs: clock.nowMs - startMs };
}
