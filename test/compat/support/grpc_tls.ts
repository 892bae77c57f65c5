import { readFileSync } from 'node:fs';
import { type ChannelCredentials, type ChannelOptions, credentials } from '@grpc/grpc-js';

/** grpc-js sends the dialled host as the TLS server name, and Node.js rejects an IP address there. */
export function trustCa(caFile: string): { credentials: ChannelCredentials; channel: ChannelOptions } {
  return {
    credentials: credentials.createSsl(readFileSync(caFile)),
    channel: { 'grpc.ssl_target_name_override': 'localhost' },
  };
}
