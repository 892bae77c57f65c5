import { redactSecrets } from '../../base/redact.js';
import { errorMessage } from '../../base/thrown.js';
import { BackupError, type BackupTarget } from './backup_target.js';
import { type LoadedS3, loadS3, type S3Settings } from './s3_client.js';

export const serverSideEncryptions = ['AES256', 'aws:kms', 'aws:kms:dsse'] as const;

export interface S3Options {
  /** The server-side encryption of new objects. By default, the bucket's setting applies. */
  readonly sse?: (typeof serverSideEncryptions)[number] | undefined;
  /** The KMS key for server-side encryption. It implies `aws:kms`. */
  readonly sseKmsKeyId?: string | undefined;
}

/** An error message quotes at most this many characters of the service's response. */
const quotedCharactersMax = 300;

/**
 * Stores backups under a prefix in an S3 bucket or an S3-compatible service. The AWS SDK finds the
 * credentials, retries failed requests, and sends and verifies checksums.
 */
export class S3Target implements BackupTarget {
  readonly #bucket: string;
  /** Empty, or ends with a slash. */
  readonly #prefix: string;
  readonly #settings: S3Settings;
  readonly #options: S3Options;
  #loaded: Promise<LoadedS3> | null = null;

  private constructor(bucket: string, prefix: string, settings: S3Settings, options: S3Options) {
    this.#bucket = bucket;
    this.#prefix = prefix;
    this.#settings = settings;
    this.#options = options;
  }

  /**
   * Opens a location of the form s3://bucket/prefix. As in the AWS CLI, the prefix is literal text and is not
   * percent-decoded.
   * @throws BackupError
   */
  static open(location: string, environment: NodeJS.ProcessEnv, options: S3Options = {}): S3Target {
    const [bucket = '', ...folders] = location
      .slice('s3://'.length)
      .split('/')
      .filter((part) => part !== '');
    if (bucket === '') throw new BackupError('PLACE', 'specify a bucket: s3://bucket/prefix');
    if (options.sse === 'AES256' && options.sseKmsKeyId !== undefined) {
      throw new BackupError('PLACE', 'a KMS key cannot be used with AES256: specify --sse aws:kms');
    }
    return new S3Target(bucket, folders.map((folder) => `${folder}/`).join(''), readSettings(environment), options);
  }

  async put(name: string, content: Buffer): Promise<void> {
    const { sseKmsKeyId, sse = sseKmsKeyId === undefined ? undefined : 'aws:kms' } = this.#options;
    const input = { ...this.#object(name), Body: content, ServerSideEncryption: sse, SSEKMSKeyId: sseKmsKeyId };
    await this.#request('writing', name, ({ sdk, client }) => client.send(new sdk.PutObjectCommand(input)));
  }

  get(name: string): Promise<Buffer | null> {
    return this.#request('reading', name, async ({ sdk, client }) => {
      try {
        const { Body } = await client.send(new sdk.GetObjectCommand(this.#object(name)));
        const bytes = (await Body?.transformToByteArray()) ?? new Uint8Array();
        return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
      } catch (error) {
        if (isMissingObject(error)) return null;
        throw error;
      }
    });
  }

  list(folder: string): Promise<string[]> {
    return this.#request('listing', folder, async ({ sdk, client }) => {
      const names: string[] = [];
      const input = { Bucket: this.#bucket, Prefix: `${this.#prefix}${folder}/` };
      for await (const { Contents = [] } of sdk.paginateListObjectsV2({ client }, input)) {
        // Some tools represent a folder as an empty object whose key ends with a slash.
        for (const { Key = '/' } of Contents) if (!Key.endsWith('/')) names.push(Key.slice(this.#prefix.length));
      }
      return names.sort();
    });
  }

  remove(name: string): Promise<void> {
    return this.#request('removing', name, async ({ sdk, client }) => {
      try {
        await client.send(new sdk.DeleteObjectCommand(this.#object(name)));
      } catch (error) {
        if (!isMissingObject(error)) throw error;
      }
    });
  }

  #object(name: string): { readonly Bucket: string; readonly Key: string } {
    return { Bucket: this.#bucket, Key: `${this.#prefix}${name}` };
  }

  async #request<T>(action: string, name: string, send: (s3: LoadedS3) => Promise<T>): Promise<T> {
    const s3 = await (this.#loaded ??= loadS3(this.#settings));
    try {
      return await send(s3);
    } catch (error) {
      // The SDK's error is not attached as the cause, because it can hold the signed request.
      const what = `${action} s3://${this.#bucket}/${this.#prefix}${name}`;
      throw new BackupError('PLACE', await this.#describeFailure(s3, what, error));
    }
  }

  async #describeFailure({ client }: LoadedS3, what: string, error: unknown): Promise<string> {
    const name = error instanceof Error ? error.name : '';
    if (name === 'NoSuchBucket') return `there is no bucket ${this.#bucket}: create it, or correct the location`;
    if (name === 'CredentialsProviderError') {
      const remedy = 'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or attach a role';
      return `found no AWS credentials (${redactSecrets(errorMessage(error))}): ${remedy}`;
    }
    // S3 can quote the rejected token. If the credentials cannot be resolved, none were sent.
    const sent = await client.config.credentials().catch(() => null);
    const secrets = [sent?.secretAccessKey ?? '', sent?.sessionToken ?? ''];
    const text = redactSecrets(errorMessage(error), secrets).replace(/\s+/g, ' ').slice(0, quotedCharactersMax);
    const status = httpStatus(error) ?? 0;
    if (status >= 300) return `${what} was refused with ${status}: ${name}: ${text}`;
    // A failure to connect to a host with several addresses has a code but no message.
    return `${what} failed: ${text === '' ? String((error as NodeJS.ErrnoException).code) : text}`;
  }
}

function httpStatus(error: unknown): number | undefined {
  return (error as { $metadata?: { httpStatusCode?: number } } | null)?.$metadata?.httpStatusCode;
}

function isMissingObject(error: unknown): boolean {
  return httpStatus(error) === 404 && error instanceof Error && error.name !== 'NoSuchBucket';
}

/** Reads the AWS variables. An empty variable counts as unset. @throws BackupError */
function readSettings(environment: NodeJS.ProcessEnv): S3Settings {
  const read = (name: string): string | undefined => {
    const value = environment[name]?.trim();
    return value === '' ? undefined : value;
  };
  const accessKeyId = read('AWS_ACCESS_KEY_ID');
  const secretAccessKey = read('AWS_SECRET_ACCESS_KEY');
  const sessionToken = read('AWS_SESSION_TOKEN');
  const endpoint = read('AWS_ENDPOINT_URL_S3') ?? read('AWS_ENDPOINT_URL');
  if ((accessKeyId === undefined) !== (secretAccessKey === undefined)) {
    throw new BackupError('PLACE', 'set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither');
  }
  if (![accessKeyId, sessionToken].every((text = '') => /^[\x20-\x7e]*$/.test(text))) {
    throw new BackupError('PLACE', 'AWS_ACCESS_KEY_ID and AWS_SESSION_TOKEN must each be one line of ASCII text');
  }
  if (endpoint?.includes('@') === true) {
    throw new BackupError(
      'PLACE',
      'the S3 endpoint must not contain credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
    );
  }
  if (endpoint !== undefined && !(/^https?:\/\//i.test(endpoint) && URL.canParse(endpoint))) {
    throw new BackupError('PLACE', 'the S3 endpoint must be a URL that begins with https:// or http://');
  }
  const addressingStyle = read('SKERRY_S3_ADDRESSING_STYLE');
  if (![undefined, 'path', 'virtual'].includes(addressingStyle)) {
    throw new BackupError('PLACE', 'SKERRY_S3_ADDRESSING_STYLE must be path or virtual');
  }
  return {
    addressingStyle,
    credentials:
      accessKeyId === undefined || secretAccessKey === undefined
        ? undefined
        : { accessKeyId, secretAccessKey, ...(sessionToken === undefined ? {} : { sessionToken }) },
    profile: read('AWS_PROFILE'),
    region: read('AWS_REGION') ?? read('AWS_DEFAULT_REGION'),
    endpoint,
    attempts: read('AWS_MAX_ATTEMPTS'),
  };
}
