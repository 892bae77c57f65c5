import { AwsClient } from 'aws4fetch';
import { redactSecrets } from '../base/redact.js';
import { messageOf } from '../base/thrown.js';
import { BackupError, type BackupTarget } from './backup_target.js';

/** The retries of one request, with exponential backoff from 50 ms. After that, the backup fails. */
const retriesMax = 6;

/**
 * Stores backups under a prefix in an S3 bucket or an S3-compatible service. The credentials, region and
 * endpoint come from the standard AWS environment variables.
 */
export class S3Target implements BackupTarget {
  private readonly client: AwsClient;
  /** The URL of the bucket, without a trailing slash. */
  private readonly url: string;
  private readonly prefix: string;

  private constructor(client: AwsClient, url: string, prefix: string) {
    this.client = client;
    this.url = url;
    this.prefix = prefix;
  }

  /** Opens a location of the form s3://bucket/prefix. @throws BackupError */
  static open(place: string, environment: NodeJS.ProcessEnv): S3Target {
    const [bucket = '', ...folders] = place
      .slice('s3://'.length)
      .split('/')
      .filter((part) => part !== '');
    const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey } = environment;
    if (bucket === '') throw new BackupError('PLACE', 'specify a bucket: s3://bucket/prefix');
    if (accessKeyId === undefined || secretAccessKey === undefined) {
      throw new BackupError('PLACE', 'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to reach the bucket');
    }
    const region = environment['AWS_REGION'] ?? environment['AWS_DEFAULT_REGION'] ?? 'us-east-1';
    const endpoint = environment['AWS_ENDPOINT_URL_S3'] ?? environment['AWS_ENDPOINT_URL'];
    const sessionToken = environment['AWS_SESSION_TOKEN'];
    // The errors of fetch() would quote these values.
    if (![accessKeyId, sessionToken ?? ''].every((text) => /^[\x20-\x7e]*$/.test(text.trim()))) {
      throw new BackupError('PLACE', 'AWS_ACCESS_KEY_ID and AWS_SESSION_TOKEN must each be one line of ASCII text');
    }
    if (endpoint?.includes('@') === true) {
      throw new BackupError(
        'PLACE',
        'the S3 endpoint must not contain credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
      );
    }
    const client = new AwsClient({
      accessKeyId,
      secretAccessKey,
      ...(sessionToken === undefined ? {} : { sessionToken }),
      service: 's3',
      region,
      retries: retriesMax,
    });
    const url =
      endpoint === undefined
        ? `https://${bucket}.s3.${region}.amazonaws.com`
        : `${endpoint.replace(/\/+$/, '')}/${bucket}`;
    return new S3Target(client, url, folders.map((folder) => `${folder}/`).join(''));
  }

  async put(name: string, content: Buffer): Promise<void> {
    const response = await this.fetch('PUT', this.urlOf(name), content);
    if (response === null) throw new BackupError('PLACE', `there is no bucket at ${this.url}`);
  }

  async get(name: string): Promise<Buffer | null> {
    const response = await this.fetch('GET', this.urlOf(name));
    return response === null ? null : Buffer.from(await response.arrayBuffer());
  }

  async list(folder: string): Promise<string[]> {
    const names: string[] = [];
    for (let next: string | null = ''; next !== null;) {
      const query = new URLSearchParams({ 'list-type': '2', prefix: `${this.prefix}${folder}/` });
      if (next !== '') query.set('continuation-token', next);
      const page = await (await this.fetch('GET', `${this.url}?${query.toString()}`))?.text();
      if (page === undefined) throw new BackupError('PLACE', `there is no bucket at ${this.url}`);
      // Backup file names contain no characters that XML escapes.
      for (const [, key = ''] of page.matchAll(/<Key>([^<]*)<\/Key>/g)) names.push(key.slice(this.prefix.length));
      next = /<NextContinuationToken>([^<]*)</.exec(page)?.[1]?.replaceAll('&amp;', '&') ?? null;
    }
    return names.sort();
  }

  async remove(name: string): Promise<void> {
    await this.fetch('DELETE', this.urlOf(name));
  }

  private urlOf(name: string): string {
    return `${this.url}/${this.prefix}${name}`;
  }

  /** Sends a request. Returns null for status 404. */
  private async fetch(method: string, url: string, body?: Buffer): Promise<Response | null> {
    let response: Response;
    try {
      response = await this.client.fetch(url, { method, ...(body === undefined ? {} : { body }) });
    } catch (error) {
      const cause = error instanceof Error && error.cause instanceof Error ? error.cause : error;
      throw new BackupError('PLACE', `${url} cannot be reached: ${messageOf(cause)}`, error);
    }
    if (response.status === 404) return null;
    if (response.ok) return response;
    // S3 quotes the rejected token, or the signed request that contains it.
    const secrets = [this.client.secretAccessKey, this.client.sessionToken?.trim() ?? ''];
    const answer = redactSecrets(await response.text(), secrets)
      .replace(/\s+/g, ' ')
      .slice(0, 300);
    throw new BackupError('PLACE', `${method} ${url} was refused with ${response.status}: ${answer}`);
  }
}
