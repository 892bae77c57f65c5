import { spawn } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import ts from 'typescript';
import { applyEdit } from './mutant.js';
import type { Edit } from './mutant.js';

/**
 * A test process that runs longer is considered hung. On an idle CPU, one test file takes about 1 s, and all
 * tests of the Raft core about 10 s.
 */
const testTimeoutMs = 180_000;
/** The heap limit of a test process, so that a runaway mutant cannot exhaust the machine's memory. */
const heapMaxMib = 512;

/** The folders copied into a workspace: the sources and the tests that run against mutants. */
const folders = [
  'src',
  'store',
  'placement',
  'test/raft',
  'test/consensus/host',
  'test/migration',
  'test/placement',
  'test/sim',
  'test/linearizability',
  'test/support',
];

export type TestOutcome =
  | { readonly kind: 'passed' }
  | { readonly kind: 'failed'; readonly title: string }
  /** The process exceeded its time or memory limit. */
  | { readonly kind: 'ranAway' }
  /** The process failed before any test did, which means that the sources do not load. */
  | { readonly kind: 'broken'; readonly output: string };

/**
 * A copy of the sources and tests outside the repository, to which one mutant at a time is applied. Types are
 * stripped without being checked, so that each mutant's process starts quickly.
 */
export class Workspace {
  readonly #root: string;
  /** The sources as of the start of the run, so that later edits do not affect it. */
  readonly #sources: ReadonlyMap<string, string>;

  private constructor(root: string, sources: ReadonlyMap<string, string>) {
    this.#root = root;
    this.#sources = sources;
  }

  static fresh(): Workspace {
    const files = folders.flatMap(typescriptFiles);
    const workspace = new Workspace(newRoot(), new Map(files.map((file) => [file, readFileSync(file, 'utf8')])));
    for (const [file, text] of workspace.#sources) workspace.#write(file, text);
    // The recorded logs are not compiled.
    const filter = (path: string): boolean => !path.endsWith('.ts');
    cpSync('test/migration', join(workspace.#root, 'test/migration'), { recursive: true, filter });
    return workspace;
  }

  copy(): Workspace {
    const root = newRoot();
    for (const folder of folders) cpSync(join(this.#root, folder), join(root, folder), { recursive: true });
    return new Workspace(root, this.#sources);
  }

  #write(file: string, text: string): void {
    const path = join(this.#root, file.replace(/\.ts$/, '.js'));
    mkdirSync(dirname(path), { recursive: true });
    const compilerOptions = {
      module: ts.ModuleKind.ESNext,
      target: ts.ScriptTarget.ES2025,
      verbatimModuleSyntax: true,
    };
    writeFileSync(path, ts.transpileModule(text, { compilerOptions }).outputText);
  }

  /** Applies the edits and returns a function that undoes them. Throws if a search text is not unique. */
  apply(edits: readonly Edit[]): () => void {
    const mutated = new Map<string, string>();
    for (const edit of edits) {
      const before = mutated.get(edit.file) ?? this.#sources.get(edit.file);
      if (before === undefined) throw new Error(`there is no ${edit.file}`);
      const result = applyEdit(before, edit);
      if ('problem' in result) throw new Error(result.problem);
      mutated.set(edit.file, result.text);
    }
    for (const [file, text] of mutated) this.#write(file, text);
    return () => {
      for (const file of mutated.keys()) this.#write(file, this.#sources.get(file) ?? '');
    };
  }

  /** Runs test files, named as in `killedBy`, in one process that exits at the first failure. */
  runTests(names: readonly string[]): Promise<TestOutcome> {
    const entry = join(this.#root, 'entry.js');
    writeFileSync(entry, names.map((name) => `await import('./test/${name}.test.js');\n`).join(''));
    return new Promise((settle, fail) => {
      const child = spawn(process.execPath, [`--max-old-space-size=${String(heapMaxMib)}`, entry], {
        cwd: this.#root,
        env: { ...process.env, TAP_BAIL: '1', TAP_TIMEOUT: '0' },
        stdio: ['ignore', 'pipe', 'pipe'],
      });
      const chunks: Buffer[] = [];
      for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => chunks.push(chunk));
      let timedOut = false;
      const timer = setTimeout(() => {
        timedOut = true;
        child.kill('SIGKILL');
      }, testTimeoutMs);
      child.on('error', fail);
      child.on('close', (code, signal) => {
        clearTimeout(timer);
        settle(
          timedOut || signal === 'SIGABRT'
            ? { kind: 'ranAway' }
            : outcomeOf(code, Buffer.concat(chunks).toString('utf8')),
        );
      });
    });
  }

  remove(): void {
    rmSync(this.#root, { recursive: true, force: true });
  }
}

function newRoot(): string {
  const root = mkdtempSync(join(tmpdir(), 'skerry-mutants-'));
  writeFileSync(join(root, 'package.json'), '{ "type": "module" }\n');
  symlinkSync(resolve('node_modules'), join(root, 'node_modules'));
  return root;
}

function typescriptFiles(folder: string): readonly string[] {
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.ts'))
    .map((file) => join(folder, file));
}

/** Returns the tests of the Raft core, with the slowest last. */
export function coreTests(): readonly string[] {
  const names = readdirSync('test/raft')
    .filter((file) => file.endsWith('.test.ts'))
    .map((file) => `raft/${file.slice(0, -'.test.ts'.length)}`);
  const slow = (name: string): number => (name === 'raft/random_group' ? 1 : 0);
  return names.sort((a, b) => slow(a) - slow(b) || a.localeCompare(b));
}

/** Parses tap's output up to the first failed assertion, and attributes it to the last test started. */
function outcomeOf(code: number | null, output: string): TestOutcome {
  const failure = /^ *not ok /m.exec(output);
  if (code === 0 && failure === null) return { kind: 'passed' };
  if (failure === null) return { kind: 'broken', output: output.split('\n').slice(-20).join('\n') };
  const begun = [...output.slice(0, failure.index).matchAll(/^ *# Subtest: (.*)$/gm)];
  return { kind: 'failed', title: begun.at(-1)?.[1] ?? 'outside of any test' };
}
