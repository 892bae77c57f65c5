import { readFileSync } from 'node:fs';
import { hasCode, errorMessage } from '../../base/thrown.js';
import { EngineError } from '../engine.js';
import { harperBinding } from './harper_binding.js';
import { harperPackage, requireHarper } from './harper_module.js';
import { nxteditionBinding } from './nxtedition_binding.js';
import { importNxtedition } from './nxtedition_module.js';
import type { RocksdbBinding } from './rocksdb_binding.js';

/** The production bindings of RocksDB, in order of preference (docs/platforms.md). */
export const bindingNames = ['nxtedition', 'harper'] as const;
export type BindingName = (typeof bindingNames)[number];

export interface LoadedBinding {
  readonly name: BindingName;
  readonly binding: RocksdbBinding;
}

interface Candidate {
  readonly packageName: string;
  readonly requirements: string;
  /** Returns why loading must not be attempted on this system, or null. */
  problem(): string | null;
  load(): Promise<RocksdbBinding>;
}

const candidates: Readonly<Record<BindingName, Candidate>> = {
  nxtedition: {
    packageName: '@nxtedition/rocksdb',
    requirements: 'Linux on x64 with AVX2 and glibc 2.34 or newer, or macOS on arm64',
    problem: () => {
      const missing = missingProcessorFeatures();
      return missing.length === 0 ? null : `cannot run on a processor without ${missing.join(', ')}`;
    },
    load: async () => nxteditionBinding(await importNxtedition()),
  },
  harper: {
    packageName: harperPackage,
    requirements: 'x64 or arm64 with macOS or Linux (glibc 2.34 or newer)',
    // The package has binaries for Windows, but the Raft log does not work there.
    problem: () => (process.platform === 'win32' ? 'is not supported on Windows' : null),
    load: () => Promise.resolve(harperBinding(requireHarper())),
  },
};

/**
 * Loads the first of the named bindings that runs on this system.
 * @throws EngineError `unsupported`, with one line that gives the cause and the requirements of each
 */
export async function loadBinding(names: readonly BindingName[] = bindingNames): Promise<LoadedBinding> {
  const reasons: string[] = [];
  const causes: unknown[] = [];
  for (const name of names) {
    const candidate = candidates[name];
    let reason = usesMusl() ? 'has no binary that runs on musl (Alpine Linux)' : candidate.problem();
    try {
      if (reason === null) return { name, binding: await candidate.load() };
    } catch (error) {
      causes.push(error);
      reason = describeLoadFailure(error);
    }
    reasons.push(`"${name}" (${candidate.packageName}) ${reason}; it needs ${candidate.requirements}.`);
  }
  const system = `${process.platform}-${process.arch}, Node.js ${process.versions.node}`;
  throw new EngineError(
    'unsupported',
    `cannot load a RocksDB binding on this system (${system}). ${reasons.join(' ')} ` +
      'After changing the system or Node.js, reinstall the packages, including the optional ones.',
    { cause: new AggregateError(causes) },
  );
}

export function describeLoadFailure(error: unknown): string {
  if (hasCode(error, 'ERR_MODULE_NOT_FOUND') || hasCode(error, 'MODULE_NOT_FOUND')) return 'is not installed';
  const message = errorMessage(error);
  const symbolVersion = /version .((?:GLIBC|GLIBCXX|CXXABI)_[\d.]+). not found/.exec(message)?.[1];
  if (symbolVersion !== undefined) return `needs newer system libraries (${symbolVersion} was not found)`;
  if (/No native build was found|Unable to locate/.test(message)) return 'has no binary installed for this system';
  return `failed to load (${message.split('\n', 1).join()})`;
}

/**
 * Even the binaries that harper publishes for musl are linked against glibc. A compatibility layer might load
 * them, and then fail at the first call of a function that it lacks.
 */
export function usesMusl(): boolean {
  // On Debian the loader is a link to libc.so, and the memory map shows the target of the link.
  const muslPath = /\/ld-musl-|-linux-musl\/libc\.so/;
  return process.platform === 'linux' && muslPath.test(readFileSync('/proc/self/maps', 'latin1'));
}

/** The binary is built for x86-64-v3, and crashes with an illegal instruction on older processors. */
function missingProcessorFeatures(): string[] {
  if (process.platform !== 'linux' || process.arch !== 'x64') return [];
  const info = readFileSync('/proc/cpuinfo', 'utf8');
  const flags = /^flags\s*:(.*)$/m.exec(info)?.[1]?.trim().split(' ');
  if (flags === undefined) return [];
  return ['avx2', 'bmi2', 'fma', 'movbe'].filter((flag) => !flags.includes(flag));
}
