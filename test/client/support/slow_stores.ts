import type { ConnectOptions } from '../../../src/client/index.js';
import { must } from '../../../src/base/assert.js';
import { decodeBatchRequest } from '../../../src/net/wire/kv_codec.js';
import type { SimWorld } from './sim_world.js';

/** Returns the options of a client whose stores each take `opMs` for an operation, one frame after the other. */
export function withSlowStores(world: SimWorld, opMs: number): ConnectOptions {
  const options = world.options();
  const dial = must(options.dial, 'the network of the simulation');
  return {
    ...options,
    dial: (address) => {
      const channel = dial(address);
      const duplex = channel.duplex.bind(channel);
      let busyUntilMs = 0;
      channel.duplex = (method, handlers) => {
        const stream = duplex(method, handlers);
        const write = stream.write.bind(stream);
        stream.write = (frame) => {
          const { nowMs } = world.clock;
          const ops = Buffer.isBuffer(frame) ? decodeBatchRequest(frame).ops.length : 0;
          busyUntilMs = Math.max(busyUntilMs, nowMs) + ops * opMs;
          world.clock.addTimer(busyUntilMs - nowMs, () => void write(frame));
          return true;
        };
        return stream;
      };
      return channel;
    },
  };
}
