import { parse } from 'yaml';
import { parseBearerToken } from '../../src/access/token.js';
import {
  ConfigError,
  configKeys,
  type ConfigObject,
  fileValues,
  resolveConfig,
} from '../../src/base/config/config_schema.js';
import { parseIdentity } from '../../src/model/identity.js';
import { grantsOf } from '../../src/tools/cli/grant_text.js';
import { type Codec, codecs } from '../../src/client/kv/codecs.js';
import { KeyCodec } from '../../src/client/kv/key_codec.js';
import { ValueCodec } from '../../src/client/kv/value_codec.js';
import { parsePolicy } from '../../src/tools/cli/placement_policy.js';
import { TlsFiles } from '../../src/net/tls/tls_files.js';
import { isWildcard, parseHostPort } from '../../src/net/transport/port/host_port.js';
import { parseRevision } from '../../src/net/wire/row_codec.js';
import { cronProblem } from '../../placement/clock/cron.js';
import { placementConfigProblems, placementConfigSchema } from '../../placement/placement_config.js';
import { storeConfigProblems, storeConfigSchema } from '../../store/store_config.js';
import { type Decoder, textDecoder } from './decoder.js';

/* Fuzz targets for input from users and other programs: keys, values, headers and settings. */

const values = new ValueCodec(codecs.json, null);
/** Encodes a value in its stored form, prefixed with the codec's tag. */
const stored = (codec: Codec<unknown>, value: unknown): Buffer =>
  Buffer.concat([Buffer.of(codec.tag), codec.encode(value)]);
const plain = { name: 'Ada', years: [1815, 1852], of: { a: null } };
const rich = [new Map([[1n, new Set(['x'])]]), new Date(0), new Uint8Array(9), /x/g, new Error('x')];

const keys: Decoder = {
  name: 'keys',
  samples: [
    KeyCodec.whole.encode(['user', 7, -1.5, 2n ** 70n, -5n, true, Buffer.of(0, 1, 0)]),
    KeyCodec.whole.encode('text'),
    KeyCodec.whole.encode(Buffer.of(1, 2)),
  ],
  decode: (bytes) => KeyCodec.whole.decode(bytes),
  rejections: ['SkerryError'],
};

const storedValues: Decoder = {
  name: 'values',
  samples: [stored(codecs.json, plain), stored(codecs.v8, plain), stored(codecs.v8, rich)],
  decode: (bytes) => values.decode({ tag: (bytes[0] ?? 0) % 6, value: bytes.subarray(1) }),
  rejections: ['SkerryError'],
};

function settings<S extends ConfigObject>(
  name: string,
  sample: string,
  schema: S,
  check: (config: ReturnType<typeof resolveConfig<S>>) => unknown,
): Decoder {
  const known = configKeys(schema);
  const read = (text: string): void => {
    const source = { values: fileValues(known, parsed(text), 'file'), describe: () => 'file' };
    check(resolveConfig(schema, [source]));
  };
  return textDecoder(name, [sample], read, ['ConfigError'], true);
}

/** Parses YAML and wraps errors as load_config.ts does. */
function parsed(text: string): unknown {
  try {
    return parse(text);
  } catch (error) {
    throw new ConfigError([String(error)]);
  }
}

/** An invalid certificate with a valid PEM header and footer. */
const pem = `-----BEGIN CERTIFICATE-----\n${Buffer.alloc(300, 'MIIB').toString('base64')}\n-----END CERTIFICATE-----\n`;

export const textDecoders: readonly Decoder[] = [
  keys,
  storedValues,
  textDecoder('identity', ['DNS:a, URI:skerry://user/ada', 'URI:skerry://store, IP Address:127.0.0.1'], parseIdentity),
  textDecoder('token', ['Bearer skerry_abcdef'], parseBearerToken),
  textDecoder('address', ['127.0.0.1:4000', '[::1]:4000'], (text) => [parseHostPort(text), isWildcard(text)]),
  textDecoder('revision', ['00000000000000000fff'], parseRevision),
  textDecoder('grant', ['read:*:["user",7]', 'write:*:a/', 'cluster'], (text) => grantsOf(text, []), [
    'CommandError',
    'SkerryError',
  ]),
  textDecoder('schedule', ['*/5 0-3 1,2 * mon'], cronProblem, [], true),
  textDecoder('policy', ['voters: 3\non: { disk: ssd }\nspread: { over: zone }'], parsePolicy, ['PolicyError'], true),
  textDecoder(
    'certificate',
    [pem],
    (ca) =>
      new TlsFiles(
        { ca: `-----BEGIN ${ca}` },
        { nowMs: () => 0, wallMs: () => 0, nextTurn: () => undefined },
        () => undefined,
      ),
    ['TlsFilesError'],
    true,
  ),
  settings(
    'store settings',
    'address: 127.0.0.1:4100\nplacement: [a:1, b:2]\ndata_dir: d\nlabels: { host: a }\ntls: { cert: a }',
    storeConfigSchema,
    storeConfigProblems,
  ),
  settings(
    'placement settings',
    'member_id: 1\nmembers: { 1: a:1 }\ndata_dir: d\nscrub: { schedule: 0 3 * * * }',
    placementConfigSchema,
    placementConfigProblems,
  ),
];
