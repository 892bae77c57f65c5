import { EventEmitter, once } from 'node:events';
import { status } from '@grpc/grpc-js';
import t from 'tap';
import { silentLogger } from '../../src/base/logger.js';
import { GatewayService } from '../../src/gen/skerry/gateway/v1/gateway.js';
import { LazyService, type LoadedService } from '../../store/lazy_service.js';
import { assertMatch } from '../support/assertions.js';

const createCall = (cancelled = false) => Object.assign(new EventEmitter(), { cancelled });

/** The first `failures` loads fail. The loaded service responds to every get. */
function setUp(failures = 0) {
  const counts = { loads: 0, calls: 0, closes: 0 };
  const get = (_call: unknown, respond: (error: null) => void): void => {
    counts.calls++;
    respond(null);
  };
  const load = async (): Promise<LoadedService> => {
    if (++counts.loads <= failures) throw new Error('the file is missing');
    return {
      service: { definition: GatewayService, implementation: { get } },
      close: async () => {
        counts.closes++;
      },
    };
  };
  const lazy = new LazyService({ definition: GatewayService }, load, silentLogger);
  const handlers = lazy.service.implementation as unknown as Record<'get' | 'watch', (...args: unknown[]) => void>;
  return { lazy, counts, handlers, get: () => new Promise((resolve) => handlers.get(createCall(), resolve)) };
}

t.test('concurrent first calls load the service once, and a cancelled one does not run', async (t) => {
  const { lazy, counts, handlers, get } = setUp();
  handlers.get(createCall(true), () => t.fail('a cancelled call has no response'));
  t.strictSame([...(await Promise.all([get(), get()])), await get()], [null, null, null]);
  await lazy.close();
  t.strictSame(counts, { loads: 1, calls: 3, closes: 1 });
});

t.test('a failed load rejects its calls, and the next call tries again', async (t) => {
  const { handlers, get } = setUp(1);
  const stream = createCall();
  handlers.watch(stream);
  const rejection = { code: status.UNAVAILABLE, details: /restart this one/ };
  assertMatch(t, await Promise.all([once(stream, 'error'), get()]), [[rejection], rejection]);
  t.equal(await get(), null);
});

t.test('a service that was closed before its first call is never loaded', async (t) => {
  const { lazy, counts, get } = setUp();
  await lazy.close();
  assertMatch(t, await get(), { code: status.UNAVAILABLE, details: /shutting down/ });
  t.equal(counts.loads, 0);
});
