import { createRequire } from 'node:module';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { libraryRuntime } from '../../base/node_runtime.js';
import { packageRoot } from '../../base/package_root.js';
import type { Runtime } from '../../base/runtime.js';
import type * as S3 from './aws_sdk.js';
import { s3AttemptsDefault, s3ConnectTimeoutMs, s3IdleTimeoutMs } from './limits.js';

/** The settings that environment variables give explicitly. The AWS SDK looks up all others. */
export interface S3Settings {
  readonly credentials: { accessKeyId: string; secretAccessKey: string; sessionToken?: string } | undefined;
  readonly profile: string | undefined;
  readonly region: string | undefined;
  readonly endpoint: string | undefined;
  readonly attempts: string | undefined;
  /** `path` or `virtual`. */
  readonly addressingStyle: string | undefined;
}

type Section = Record<string, string | undefined>;

export interface LoadedS3 {
  readonly sdk: typeof S3;
  readonly client: S3.S3Client;
}

/** Loads the AWS SDK and creates a client. The SDK is large, so only commands that use S3 load it. */
export async function loadS3(settings: S3Settings): Promise<LoadedS3> {
  // The notice concerns future versions of the SDK, which users of Skerry do not choose.
  process.env['AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED'] ??= 'true';
  const sdk = createRequire(import.meta.url)(join(packageRoot, 'dist/programs/aws_sdk.cjs')) as typeof S3;
  const { credentials, profile } = settings;
  const fromProfile = profile === undefined ? {} : { profile };
  const readProfile = async (name: string): Promise<string | undefined> => {
    const selectors = {
      environmentVariableSelector: () => undefined,
      // A profile can refer to a `services` section with the settings of each service.
      configFileSelector: (section: Section, all?: Record<string, Section>) =>
        all?.[`services.${section['services'] ?? ''}`]?.[`s3.${name}`] ?? section[`s3.${name}`] ?? section[name],
      default: '',
    };
    const value = await sdk.loadConfig(selectors, fromProfile)();
    return value === '' ? undefined : value;
  };
  const endpoint = settings.endpoint ?? (await readProfile('endpoint_url'));
  const style = settings.addressingStyle ?? (await readProfile('addressing_style'));
  const attempts = Number(settings.attempts ?? (await readProfile('max_attempts')));
  const client = new sdk.S3Client({
    ...fromProfile,
    ...(credentials === undefined ? {} : { credentials }),
    ...(endpoint === undefined ? {} : { endpoint }),
    // S3-compatible services rarely have a DNS name for each bucket.
    forcePathStyle: style === 'path' || (endpoint !== undefined && style !== 'virtual'),
    // Without a region, the SDK would query the instance metadata service, and fail on other machines.
    region: settings.region ?? (await readProfile('region')) ?? 'us-east-1',
    followRegionRedirects: true,
    maxAttempts: attempts >= 1 ? attempts : s3AttemptsDefault,
    requestHandler: { connectionTimeout: s3ConnectTimeoutMs, socketTimeout: s3IdleTimeoutMs },
  });
  const runtime = libraryRuntime();
  // The SDK does not retry a download that fails after its headers. Reading the body within the attempt
  // makes such a failure subject to the same retries as any other.
  client.middlewareStack.add(
    (next) => async (args) => {
      const result = await next(args);
      const response = result.response as { body: Readable };
      response.body = Readable.from([await readBody(response.body, runtime)], { objectMode: false });
      return result;
    },
    { step: 'deserialize', priority: 'low', name: 'readBodyWithinAttempt' },
  );
  return { sdk, client };
}

async function readBody(body: Readable, runtime: Runtime): Promise<Buffer> {
  let isIdle = false;
  const timer = runtime.every(s3IdleTimeoutMs / 2, () => {
    if (isIdle) body.destroy(Object.assign(new Error('the response has stalled'), { code: 'ETIMEDOUT' }));
    isIdle = true;
  });
  try {
    const parts: Buffer[] = [];
    for await (const part of body as AsyncIterable<Buffer>) {
      parts.push(part);
      isIdle = false;
    }
    return Buffer.concat(parts);
  } finally {
    timer.cancel();
  }
}
