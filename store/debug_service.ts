import type { Registry } from '@prometheus-io/client';
import { authorizeCall, callRequirements } from '../src/access/call_requirements.js';
import { type DebugServer, DebugService, InspectResponse } from '../src/gen/skerry/v1/debug.js';
import type { GrpcService } from '../src/net/transport/port/grpc_server.js';
import { inspectProcess } from '../src/net/transport/port/inspect_process.js';
import { getCallIdentity, hashCallToken } from '../src/net/transport/port/tls_acceptor.js';
import type { StoreAccess } from './access/store_access.js';

export function debugService(access: StoreAccess, registry: () => Registry | null): GrpcService {
  const implementation: DebugServer = {
    inspect: (call, callback) => {
      const admission = access.admit({ identity: getCallIdentity(call), tokenHash: hashCallToken(call.metadata) });
      const error = authorizeCall(callRequirements.get(DebugService.inspect.path), admission, 0, true);
      if (error !== null) callback(null, { ...InspectResponse.create(), error });
      else void inspectProcess(registry(), call.request).then((reply) => callback(null, reply));
    },
  };
  return { definition: DebugService, implementation };
}
