import type { RpcMethod } from '../../../../src/net/rpc/channel.js';
import type { GrpcService } from '../../../../src/net/transport/port/grpc_server.js';

const asIs = (bytes: Buffer): Buffer => bytes;

function method(name: string): RpcMethod<Buffer, Buffer> & { readonly path: string } {
  return { path: `/skerry.test.Echo/${name}`, requestSerialize: asIs, responseDeserialize: asIs };
}

export const echoMethod = { any: method('Echo'), forServers: method('EchoForServers') };

function definitionOf({ path }: RpcMethod<Buffer, Buffer>): GrpcService['definition'][string] {
  const codecs = {
    requestSerialize: asIs,
    requestDeserialize: asIs,
    responseSerialize: asIs,
    responseDeserialize: asIs,
  };
  return { path, requestStream: false, responseStream: false, ...codecs };
}

const answer = (call: { request: Buffer }, callback: (error: null, value: Buffer) => void): void =>
  callback(null, call.request);

/** A service that echoes its requests. */
export const echoService: GrpcService = {
  definition: { echo: definitionOf(echoMethod.any), echoForServers: definitionOf(echoMethod.forServers) },
  implementation: { echo: answer, echoForServers: answer },
};
