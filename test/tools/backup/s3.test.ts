import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { inspect } from 'node:util';
import t from 'tap';
import { openTarget } from '../../../src/tools/backup/open_target.js';
import { loadS3 } from '../../../src/tools/backup/s3_client.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { isolateAws } from './support/aws_environment.js';
import { testDirectory } from '../../support/test_directory.js';

/* Tests failures and request headers against a scripted server. s3.long.test.ts uses a real S3 server. */

type Handler = (request: IncomingMessage, response: ServerResponse) => unknown;

const configFile = isolateAws(t);
/** The responses to the next requests. Further requests succeed. */
const script: Handler[] = [];
const requests: IncomingMessage[] = [];
const server = createServer((request, response) => {
  requests.push(request);
  request.resume().on('end', () => {
    const handler = script.shift();
    if (handler === undefined) response.end(request.method === 'GET' ? 'content' : '');
    else handler(request, response);
  });
}).listen(0, '127.0.0.1');
await once(server, 'listening');
t.teardown(() => server.close().closeAllConnections());

const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
const endpoint = { AWS_ENDPOINT_URL: `http://${address}` };
// The SDK's own clients, such as the one that assumes a role, read the endpoint from here.
Object.assign(process.env, endpoint);
const environment = { ...endpoint, AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'hidden-1' };
const target = openTarget('s3://bucket/p', environment);
const content = Buffer.from('x');
const lastHeaders = (): IncomingMessage['headers'] => requests.at(-1)?.headers ?? {};

writeFileSync(
  configFile,
  `[profile plain]
aws_access_key_id = profile-id
aws_secret_access_key = profile-secret
region = eu-north-1
[profile role]
role_arn = arn:aws:iam::123456789012:role/backup
source_profile = plain
`,
);

function failWith(status: number, code: string, message = ''): Handler {
  return (_, response) => response.writeHead(status).end(`<Error><Code>${code}</Code>${message}</Error>`);
}

t.test('transient failures are retried', async (t) => {
  const reset: Handler = ({ socket }) => socket.resetAndDestroy();
  for (const failure of [reset, failWith(400, 'RequestTimeout'), failWith(503, 'SlowDown')]) {
    script.push(failure);
    const before = requests.length;
    await target.put('a', content);
    t.equal(requests.length - before, 2);
  }
  script.push(({ socket }, response) =>
    response.writeHead(200, { 'content-length': 7 }).write('con', () => socket.end()),
  );
  t.strictSame(await target.get('a'), Buffer.from('content'), 'a truncated download');
  script.push(failWith(500, 'InternalError'), failWith(500, 'InternalError'));
  const fewAttempts = openTarget('s3://bucket', { ...environment, AWS_MAX_ATTEMPTS: '2' });
  await assertRejects(t, fewAttempts.put('a', content), { code: 'PLACE', message: /refused with 500: InternalError/ });
});

t.test('a missing object is distinguished from a missing bucket', async (t) => {
  script.push(failWith(404, 'NoSuchKey'));
  t.equal(await target.get('a'), null);
  for (const call of [() => target.get('a'), () => target.put('a', content), () => target.remove('a')]) {
    script.push(failWith(404, 'NoSuchBucket'));
    await assertRejects(t, call(), { code: 'PLACE', message: /there is no bucket/ });
  }
});

t.test('uploads carry a checksum, and downloads are verified', async (t) => {
  await target.put('a', content);
  t.equal(lastHeaders()['x-amz-checksum-crc32'], 'jNwWgw==');
  script.push((_, response) => response.writeHead(200, { 'x-amz-checksum-crc32': 'jNwWgw==' }).end('x'));
  t.strictSame(await target.get('a'), content);
  script.push((_, response) => response.writeHead(200, { 'x-amz-checksum-crc32': 'jNwWgw==' }).end('y'));
  await assertRejects(t, target.get('a'), { code: 'PLACE', message: /checksum mismatch/i });
});

t.test('server-side encryption is requested for each upload', async (t) => {
  await openTarget('s3://bucket', environment, { sse: 'AES256' }).put('a', content);
  t.equal(lastHeaders()['x-amz-server-side-encryption'], 'AES256');
  await openTarget('s3://bucket', environment, { sseKmsKeyId: 'alias/backups' }).put('a', content);
  assertMatch(t, lastHeaders(), {
    'x-amz-server-side-encryption': 'aws:kms',
    'x-amz-server-side-encryption-aws-kms-key-id': 'alias/backups',
  });
});

t.test('credentials and the region come from variables, a profile or a role', async (t) => {
  await target.put('a', content);
  t.match(lastHeaders().authorization, /Credential=id\/\d+\/us-east-1\//);
  await openTarget('s3://bucket', { ...environment, AWS_DEFAULT_REGION: 'eu-west-2' }).put('a', content);
  t.match(lastHeaders().authorization, /Credential=id\/\d+\/eu-west-2\//);
  await openTarget('s3://bucket', { ...endpoint, AWS_PROFILE: 'plain' }).put('a', content);
  t.match(lastHeaders().authorization, /Credential=profile-id\/\d+\/eu-north-1\//);
  const role = `<AccessKeyId>role-id</AccessKeyId><SecretAccessKey>role-secret</SecretAccessKey>
    <SessionToken>role-token</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration>`;
  const result = `<AssumeRoleResult><Credentials>${role}</Credentials></AssumeRoleResult>`;
  script.push((_, response) => response.end(`<AssumeRoleResponse>${result}</AssumeRoleResponse>`));
  await openTarget('s3://bucket', { ...endpoint, AWS_PROFILE: 'role' }).put('a', content);
  assertMatch(t, lastHeaders(), { authorization: /Credential=role-id\//, 'x-amz-security-token': 'role-token' });
});

t.test('errors name the cause and contain no credentials', async (t) => {
  script.push(failWith(400, 'ExpiredToken', '<Message>hidden-2 has expired</Message><Token-0>hidden-2</Token-0>'));
  for (const [variables, cause] of [
    [{ AWS_SESSION_TOKEN: 'hidden-2' }, /ExpiredToken/],
    [{ AWS_SESSION_TOKEN: 'hidden-2\nhidden-3' }, /one line/],
    [{ AWS_ENDPOINT_URL: `http://id:hidden-4@${address}` }, /must not contain credentials/],
    [{ AWS_ENDPOINT_URL: address }, /must be a URL/],
    [{ AWS_ACCESS_KEY_ID: '' }, /set both/],
    [{ AWS_ACCESS_KEY_ID: '', AWS_SECRET_ACCESS_KEY: '' }, /found no AWS credentials .* AWS_PROFILE/],
  ] as const) {
    const read = async (): Promise<unknown> => openTarget('s3://bucket', { ...environment, ...variables }).get('name');
    const shown = inspect(await read().catch((error: unknown) => error));
    assertMatch(t, shown, cause);
    t.notMatch(shown, /hidden-/);
  }
});

t.test('the command loads the AWS SDK only when it uses S3', async (t) => {
  const program = `await import('./dist/src/tools/cli/commands/backup_command.js');
    const { cache } = (await import('node:module')).createRequire(process.cwd() + '/');
    const isLoaded = () => Object.keys(cache).some((path) => /@aws-sdk|aws_sdk/.test(path));
    const before = isLoaded();
    const { loadS3 } = await import('./dist/src/tools/backup/s3_client.js');
    await loadS3({ endpoint: 'http://127.0.0.1:1', region: 'us-east-1', addressingStyle: 'path', attempts: '1' });
    console.log(before, isLoaded());`;
  t.equal(execFileSync(process.execPath, ['--input-type=module', '-e', program], { encoding: 'utf8' }), 'false true\n');
});

t.test('the addressing style can be chosen, and a profile can name its endpoint in a services section', async (t) => {
  const port = address.split(':')[1] ?? '';
  const { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY } = environment;
  const section = `[profile own]\nservices = local\n[services local]\ns3 =\n  endpoint_url = http://localhost:${port}\n`;
  const config = join(testDirectory(t, { config: section }), 'config');
  t.intercept(process, 'env', { value: { ...process.env, AWS_CONFIG_FILE: config, AWS_ENDPOINT_URL: undefined } });
  const resolve = async (style?: string): Promise<string> => {
    const credentials = { accessKeyId: AWS_ACCESS_KEY_ID, secretAccessKey: AWS_SECRET_ACCESS_KEY };
    const unset = { region: undefined, endpoint: undefined, attempts: undefined };
    const { client } = await loadS3({ ...unset, credentials, profile: 'own', addressingStyle: style });
    return `${(await client.config.endpoint?.())?.hostname ?? ''} ${String(client.config.forcePathStyle)}`;
  };
  t.strictSame([await resolve(), await resolve('virtual')], ['localhost true', 'localhost false']);
});
