import { readFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { invalidArgument } from '../../errors.js';

/** The content of a profile, which is a JSON file. Its paths are relative to its own directory. */
export interface Profile {
  readonly placement: readonly string[];
  readonly tls: { readonly ca: string; readonly cert: string; readonly key: string };
}

/** Replaces the option `profile` with the options that its file holds. @throws SkerryError INVALID_ARGUMENT */
export function applyProfile<T extends { profile?: string | undefined; placement?: unknown; tls?: unknown }>(
  options: T,
): T {
  if (options.profile === undefined) return options;
  if (options.placement !== undefined || options.tls !== undefined) {
    throw invalidArgument('profile', 'UNUSABLE', 'a profile replaces placement and tls: omit those, or the profile');
  }
  return { ...options, profile: undefined, ...readProfile(options.profile) };
}

function readProfile(path: unknown): Profile {
  const reject = (problem: string): Error =>
    invalidArgument('profile', 'UNUSABLE', `${problem}: name a profile.json that \`skerry deploy prepare\` wrote`);
  if (typeof path !== 'string' || !path.endsWith('.json')) throw reject('profile is not the path of a .json file');
  let content: { placement?: unknown; tls?: Record<string, unknown> } | null;
  try {
    // Some editors add a byte order mark.
    content = JSON.parse(readFileSync(path, 'utf8').replace(/^\ufeff/, '')) as typeof content;
  } catch (error) {
    // The message of a syntax error quotes the file, which may be a secret.
    throw reject(`cannot read the profile ${path} (${(error as NodeJS.ErrnoException).code ?? 'invalid JSON'})`);
  }
  const placement = content?.placement;
  if (!Array.isArray(placement) || !placement.every((address) => typeof address === 'string')) {
    throw reject(`${path} has no list named placement`);
  }
  const locate = (name: string): string => {
    const file = content?.tls?.[name];
    if (typeof file !== 'string') throw reject(`${path} has no tls.${name}`);
    return resolve(dirname(path), file);
  };
  return { placement, tls: { ca: locate('ca'), cert: locate('cert'), key: locate('key') } };
}
