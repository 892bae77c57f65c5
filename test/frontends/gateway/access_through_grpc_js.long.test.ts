import { gatewayPaths } from './support.js';

/* Large and unusual calls go through grpc-js, so the same tests run on that path. */
gatewayPaths.hasDirectCalls = false;
await import('./access.test.js');
