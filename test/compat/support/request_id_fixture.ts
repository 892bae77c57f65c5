import { deepStrictEqual as same } from 'node:assert/strict';
import { Client, Metadata, type MethodDefinition } from '@grpc/grpc-js';
import { must } from '../../../src/base/assert.js';
import { AdminService } from '../../../src/gen/skerry/v1/admin.js';
import { requestIdKey } from '../../../src/net/rpc/member_rotation.js';
import type { ClusterUser, Fixture } from './cluster_user.js';
import { trustCa } from './grpc_tls.js';

/** AdminClient gets a new id for each change, so only a gRPC client can repeat one after a restart. */
function callAdmin<Request, Reply>(
  { cluster, caFile, options }: ClusterUser,
  { path, requestSerialize, responseDeserialize }: MethodDefinition<Request, Reply>,
  request: Request,
  requestId?: string,
): Promise<Reply> {
  const address = must(cluster.placementAddresses[0], 'a placement member');
  const { credentials, channel } = trustCa(caFile);
  const client = new Client(address, credentials, { ...channel, 'grpc.enable_http_proxy': 0 });
  const metadata = new Metadata();
  metadata.set('authorization', `Bearer ${must(options.token, 'a token')}`);
  if (requestId !== undefined) metadata.set(requestIdKey, requestId);
  return new Promise<Reply>((resolve, reject) => {
    client.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, metadata, (error, reply) => {
      if (error === null) resolve(must(reply, 'a reply'));
      else reject(error);
    });
  }).finally(() => client.close());
}

/** 50163e2a introduced the request ids of administrative changes. */
export const requestIdFixture: Fixture = {
  name: 'the retry of an administrative change gets its first result',
  notInBackup: true,
  async create(user) {
    await user.createKeyspace('once');
    const { requestId } = await callAdmin(user, AdminService.newRequestId, { clusterId: 0 });
    const request = { clusterId: 0, name: 'once' };
    const first = await callAdmin(user, AdminService.dropKeyspace, request, requestId);
    same(first.keyspace?.name, 'once');
    return async (user) => same(await callAdmin(user, AdminService.dropKeyspace, request, requestId), first);
  },
};
