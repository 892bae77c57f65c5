import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Test } from 'tap';

/**
 * Keeps the AWS SDK in this process and its children away from the machine's credentials and from the
 * instance metadata service. Returns the path of the AWS configuration file, which does not exist yet.
 */
export function isolateAws(t: Pick<Test, 'teardown'>): string {
  const directory = mkdtempSync(join(tmpdir(), 'skerry-aws-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  for (const name of Object.keys(process.env)) if (name.startsWith('AWS_')) Reflect.deleteProperty(process.env, name);
  const configFile = join(directory, 'config');
  process.env['AWS_EC2_METADATA_DISABLED'] = 'true';
  process.env['AWS_CONFIG_FILE'] = configFile;
  process.env['AWS_SHARED_CREDENTIALS_FILE'] = join(directory, 'credentials');
  return configFile;
}
