import { readFile } from 'node:fs/promises';
import { isIP } from 'node:net';
import { replaceFile } from '../../base/replace_file.js';
import { ignoreCodes } from '../../base/thrown.js';

/*
 * `skerry deploy prepare` writes a folder for each machine, and `skerry deploy install` reads it:
 *
 *     machine.json            the host and its servers; written last
 *     SERVER.yaml             the configuration
 *     skerry-SERVER.service   the systemd unit
 *     certs/                  ca.pem, revoked.pem, SERVER.pem and SERVER-key.pem
 */

export type ServerKind = 'placement' | 'store';

export interface MachineManifest {
  readonly host: string;
  readonly servers: readonly ServerKind[];
}

export const manifestName = 'machine.json';
export const configDirectory = '/etc/skerry';

export function nameUnit(server: ServerKind): string {
  return `skerry-${server}.service`;
}

export function formatAddress(host: string, port: number): string {
  return isIP(host) === 6 ? `[${host}]:${port}` : `${host}:${port}`;
}

export function readText(path: string): Promise<string | undefined> {
  return readFile(path, 'utf8').catch(ignoreCodes('ENOENT', 'ENOTDIR'));
}

/** Returns undefined if the file is missing. */
export async function readJson<T>(path: string): Promise<T | undefined> {
  const text = await readText(path);
  try {
    return text === undefined ? undefined : (JSON.parse(text.replace(/^\ufeff/, '')) as T);
  } catch (cause) {
    throw new Error(`${path} is not valid JSON, so no file was changed: put back a copy`, { cause });
  }
}

/** Writes a file unless it already has this text. Returns whether it wrote. */
export async function updateFile(path: string, text: string, mode = 0o644): Promise<boolean> {
  if ((await readText(path)) === text) return false;
  await replaceFile(path, text, { mode });
  return true;
}
