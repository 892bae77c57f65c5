import t from 'tap';
import { StoreSessionRequest } from '../../../src/gen/skerry/v1/placement.js';
import type { RpcChannel, RpcMethod } from '../../../src/net/rpc/channel.js';
import { RpcPlacementConnector } from '../../../store/placement/placement_calls.js';

function reportWith(measured: number): StoreSessionRequest {
  const load = { eventLoopLagP99Us: measured, eventLoopLagMeanUs: measured, writeBuckets: [1, measured] };
  const slowRequests = [{ phases: { queueUs: measured, commitUs: 7 } }];
  return StoreSessionRequest.fromPartial({
    store: { fsyncP99Us: measured, load },
    activity: { intervalMs: measured, slowRequests, uptimeMs: 2 ** 40 },
  });
}

t.test('the measurements of a long pause saturate in the report to placement', async (t) => {
  const sent: Buffer[] = [];
  const duplex = <Request>(method: RpcMethod<Request, unknown>) => ({
    write: (request: Request) => sent.push(method.requestSerialize(request)) > 0,
    cancel: () => undefined,
  });
  const connector = new RpcPlacementConnector(() => ({ duplex }) as unknown as RpcChannel);
  const session = connector.openSession('placement:1', { frame: () => undefined, closed: () => undefined });
  for (const measured of [2 ** 31, 2 ** 32, Number.MAX_SAFE_INTEGER]) session.write(reportWith(measured));
  t.strictSame(
    sent.map((bytes) => StoreSessionRequest.decode(bytes)),
    [2 ** 31, 2 ** 32 - 1, 2 ** 32 - 1].map(reportWith),
  );
});
