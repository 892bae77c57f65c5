import { spawnSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { inspect } from 'node:util';
import t from 'tap';
import { newToken } from '../../../src/access/token.js';
import { redactSecrets } from '../../../src/base/redact.js';
import { connect, type ConnectOptions } from '../../../src/client/index.js';
import { packageRoot } from '../../../src/base/package_root.js';
import { redisFor } from '../../frontends/redis/support.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';

const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const pem = privateKey.export({ type: 'pkcs8', format: 'pem' });
const der = privateKey.export({ type: 'pkcs8', format: 'der' });
const jwk = privateKey.export({ format: 'jwk' });
const base64 = Buffer.from(pem).toString('base64');
const token = newToken();
const fragments = [pem.split('\n')[2], base64.slice(100, 140), der.toString('hex').slice(80, 120), jwk.d, token];
const leaksIn = (text: string): unknown[] => fragments.filter((fragment) => text.includes(fragment ?? ''));

/** This certificate is invalid, so no client ever dials the address. */
const cert = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n';
const placement = '127.0.0.1:1';

async function errorOf(options: object): Promise<unknown> {
  return connect(options as ConnectOptions).catch((error: unknown) => error);
}

t.test('a private key in any form and in any TLS option is not quoted in the error', async (t) => {
  const body = pem.replace(/-----.*\n/g, '');
  const forms = { pem, base64, der, body, hex: der.toString('hex'), jwk, json: JSON.stringify(jwk), privateKey };
  for (const [form, value] of Object.entries({ ...forms, array: [pem], objects: [{ pem }], token })) {
    for (const option of ['key', 'ca', 'revoked', 'passphrase']) {
      const error = await errorOf({ placement, tls: { cert, key: pem, [option]: value } });
      assertMatch(t, error, { code: 'INVALID_ARGUMENT' }, `${form} as ${option}`);
      t.strictSame(leaksIn(inspect(error, { depth: null })), []);
    }
  }
});

t.test('a token in a connection string is not quoted in the error', async (t) => {
  for (const given of [token, `skerry://ada:${token}@${placement}`, 'skerry://ada:password@host']) {
    const shown = inspect(await errorOf({ placement: given }));
    t.match(shown, /\[redacted\].* is not host:port/);
    t.strictSame(leaksIn(shown), []);
    t.notMatch(shown, /password/);
  }
});

t.test('the commands do not print a key or a token that is in the wrong place', async (t) => {
  const tls = ['--tls-cert', cert, '--tls-ca', cert, '--tls-key', base64];
  for (const [program = '', ...args] of [
    ['skerry', 'kv', 'get', 'a', '--placement', placement, ...tls],
    ['skerry', 'token', 'revoke', token],
    ['skerry', 'kv', 'get', 'a', `--tokn=${token}`, '--output', 'json'],
    ['skerry-store', '--check', '--data-dir', testDirectory(t), '--placement', placement, ...tls],
    ['skerry-store', `--tls-keyy=${pem}`],
    ['skerry-placement', '--config', base64],
  ]) {
    const { status, stderr } = spawnSync(process.execPath, [`${packageRoot}/bin/${program}.js`, ...args]);
    t.equal(status, 2, program);
    t.match(stderr.toString(), /\[redacted\]|The value is not shown/);
    t.strictSame(leaksIn(stderr.toString()), []);
  }
});

t.test('the Redis port does not quote the token of a malformed login', async (t) => {
  const redis = (await redisFor(t)).connect();
  await assertRejects(t, redis.call('AUHT', token), { message: /unknown command .* '\[redacted\]' $/ });
  await assertRejects(t, redis.call('HELLO', '2', token), { message: /HELLO option '\[redacted\]'$/ });
});

t.test('text without secrets is not changed', async (t) => {
  const text = `skerry_${'placement_'.repeat(5)}total at https://example.net/a@b, skerry://user/ada, ${cert}`;
  t.equal(redactSecrets(text), text);
});
