import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import { Redis } from 'ioredis';
import type { Test } from 'tap';
import { certificatePaths, writeCertificates } from '../../../src/tools/certificates/certificates.js';
import type { LocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';

export interface TlsCaller {
  readonly tls: { readonly ca: Buffer; readonly cert?: Buffer; readonly key?: Buffer };
  readonly token?: string;
}

export const optionalCertificates = ['--tls-require-certificate', 'false'];

export function withoutCertificate({ certificates }: LocalCluster, token?: string): TlsCaller {
  return { tls: { ca: readFileSync(certificatePaths(certificates, 'ca').cert) }, ...(token && { token }) };
}

export async function withCertificate(cluster: LocalCluster, name: string): Promise<TlsCaller> {
  await writeCertificates({ directory: cluster.certificates, hosts: [], users: [name], days: 1 });
  const { cert, key } = certificatePaths(cluster.certificates, `user-${name}`);
  return { tls: { ...withoutCertificate(cluster).tls, cert: readFileSync(cert), key: readFileSync(key) } };
}

/** Connects to the first store. The client sends no command by itself, except for a token. */
export function connectRedis(t: Test, cluster: LocalCluster, { tls, token }: TlsCaller): Redis {
  const silent = { protocol: 2, enableReadyCheck: false, disableClientInfo: true } as const;
  const port = Number(new URL(cluster.redisUrls[0] ?? '').port);
  const client = new Redis({ ...silent, host: '127.0.0.1', port, tls, ...(token && { password: token }) });
  // Each error also rejects a command, where the test checks it.
  client.on('error', () => undefined);
  t.teardown(() => client.disconnect());
  return client;
}

/** Resolves with the HTTP status, or with the code of the error that ended the connection. */
export function fetchStatus(url: string, { tls, token }: TlsCaller, body?: string): Promise<string> {
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
  return new Promise((resolve) => {
    request(url, { ...tls, headers, method: body === undefined ? 'GET' : 'POST', agent: false }, (response) =>
      resolve(String(response.resume().statusCode)),
    )
      .on('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message))
      .end(body);
  });
}
