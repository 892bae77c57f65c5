// Runs test files in one process, and turns their TAP output into a result for each file.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { Parser } from 'tap-parser';
import { stringify } from 'yaml';
import { leftOutPrefix, nextFileLine, usagePrefix } from './test_usage.js';

/**
 * The timeout per file, in seconds. It is long because some tests install packages, which takes minutes on a
 * busy machine. On timeout, tap reports what it is waiting for, and the process is killed shortly afterwards.
 */
const fileSecondsMax = 1_500;
const killSecondsMax = fileSecondsMax + 30;
/** The maximum number of lines shown of a failure's diagnostics or of a crashed file's output. */
const linesShownMax = 40;
/** What tap itself says about a file without tests. Any other comment of an empty plan is a reason to skip. */
const emptyPlanComment = 'no tests found';

/**
 * Tests keep all cores busy and run most code only briefly, so helper threads, deep inlining and early
 * optimization do not pay off. A later file of the same process needs the bytecode again. The last flag
 * is about five times its default.
 */
const v8Flags = [
  '--single-threaded-gc',
  '--max-inlined-bytecode-size=60',
  '--max-inlined-bytecode-size-cumulative=100',
  '--min-semi-space-size=16',
  '--initial-old-space-size=512',
  '--no-flush-bytecode',
  '--invocation-count-for-turbofan=15000',
];

const script = (name) => fileURLToPath(new URL(name, import.meta.url));

/**
 * Node.js parses all root certificates at startup if NODE_EXTRA_CA_CERTS is set, and the tests start
 * thousands of processes. Only package installs need the variable, so test/support/registry_env.ts restores
 * it for them.
 */
const testEnv = {
  ...process.env,
  NODE_EXTRA_CA_CERTS: undefined,
  REGISTRY_CA_CERTS: process.env.NODE_EXTRA_CA_CERTS,
  SKERRY_TEST_RUNNER: String(process.pid),
  TAP_TIMEOUT: String(fileSecondsMax),
};

function keepLast(lines, line) {
  if (lines.push(line) > linesShownMax) lines.shift();
}

/** The result of one file, which is built from its output. */
class FileResult {
  passed = 0;
  failures = [];
  skips = [];
  leftOut = 0;
  seconds = 0;
  cpuSeconds = 0;
  #hasTests = false;
  #parser = new Parser();
  #lastLines = [];
  #lastErrorLines = [];
  #beginMs = performance.now();

  constructor({ file, seed }) {
    this.seed = seed;
    this.name = file.replace(/^dist\//, '').replace(/\.js$/, '.ts');
    this.#count(this.#parser, [this.name]);
  }

  addOutput(line) {
    if (line.trimStart().startsWith(leftOutPrefix)) this.leftOut++;
    this.#parser.write(`${line}\n`);
    keepLast(this.#lastLines, line);
  }

  addErrorOutput(line) {
    keepLast(this.#lastLines, line);
    keepLast(this.#lastErrorLines, line);
  }

  /** `abnormalEnd` is the signal or exit code that ended the file's process, if that was not a success. */
  end(cpuSeconds, abnormalEnd) {
    this.#parser.end();
    this.cpuSeconds = cpuSeconds;
    this.seconds = (performance.now() - this.#beginMs) / 1000;
    // Tap reports an uncaught error only as "test unfinished" in its output.
    const lastFailure = this.failures.at(-1);
    if (lastFailure !== undefined && this.#lastErrorLines.length > 0) {
      lastFailure.details += `\nThe standard error output ended with:\n${this.#lastErrorLines.join('\n')}`;
    }
    // The file failed without a failed test: it crashed, was killed, or produced incomplete TAP output.
    if ((abnormalEnd !== undefined || !this.#parser.ok) && this.failures.length === 0) {
      this.#fail([this.name], [`it ended with ${abnormalEnd ?? 'invalid output'}:`, ...this.#lastLines]);
    }
    if (!this.#hasTests && this.skips.length + this.leftOut + this.failures.length === 0) {
      this.#fail([this.name], ['it ran no test: add one, or skip it with a reason']);
    }
    return this;
  }

  /** `path` holds the name of the file and those of the nested tests. */
  #fail(path, details) {
    this.failures.push({ title: path.join(' > '), details: details.join('\n') });
  }

  /** Counts the tests. A test is a subtest with its own assertions, or a file with top-level assertions. */
  #count(parser, path) {
    let assertions = 0;
    let subtestEnds = false;
    const wrong = [];
    parser.on('child', (child) => {
      subtestEnds = true;
      this.#count(child, [...path, child.name]);
    });
    parser.on('assert', (result) => {
      // A subtest counts even without assertions of tap, because a property of fast-check fails by throwing.
      this.#hasTests = true;
      // This line only summarizes the preceding subtest.
      if (subtestEnds) return void (subtestEnds = false);
      const name = [...path, result.name].join(' > ');
      if (result.skip) return void this.skips.push(`${name}: ${String(result.skip)}`);
      assertions++;
      if (!result.ok && !result.todo) wrong.push(`${name}\n${stringify(result.diag ?? {})}`);
    });
    parser.on('plan', ({ end, comment }) => {
      const reason = comment.replace(/^SKIP\b ?/i, '');
      if (end === 0 && reason !== '' && reason !== emptyPlanComment) this.skips.push(`${path.join(' > ')}: ${reason}`);
    });
    parser.on('complete', ({ failures }) => {
      // A violated plan produces no failed assertion. At file level, the process's exit and output explain
      // more.
      for (const { tapError } of path.length > 1 ? failures : []) if (tapError) wrong.push(String(tapError));
      if (wrong.length > 0) this.#fail(path, wrong.join('\n').split('\n').slice(0, linesShownMax));
      else if (assertions > 0) this.passed++;
    });
  }
}

/** Calls `report` with the result of each `{ file, seed }`. After a failure, the remaining files get a new process. */
export async function runInProcess(files, report, env) {
  const isShared = files.length > 1;
  const waiting = [...files];
  const runEnv = { SKERRY_TEST_FILES: JSON.stringify(waiting), SKERRY_TEST_SEED: waiting[0].seed };
  const child = spawn(
    process.execPath,
    [...v8Flags, '--import', script('test_setup.js'), isShared ? script('test_host.js') : files[0].file],
    { stdio: ['ignore', 'pipe', 'pipe'], env: { ...testEnv, ...env, ...runEnv } },
  );
  const timer = setTimeout(() => child.kill('SIGKILL'), killSecondsMax * 1000);
  let result = new FileResult(waiting.shift());
  let cpuAtStart = 0;
  let cpuSeconds = 0;
  createInterface({ input: child.stderr }).on('line', (line) => result.addErrorOutput(line));
  createInterface({ input: child.stdout }).on('line', (line) => {
    if (line.startsWith(usagePrefix)) {
      cpuSeconds = Number(line.slice(usagePrefix.length));
    } else if (line === nextFileLine) {
      report(result.end(cpuSeconds - cpuAtStart));
      result = new FileResult(waiting.shift());
      cpuAtStart = cpuSeconds;
      timer.refresh();
    } else {
      result.addOutput(line);
    }
  });
  const [code, signal] = await once(child, 'close');
  clearTimeout(timer);
  report(result.end(cpuSeconds - cpuAtStart, code === 0 ? undefined : (signal ?? `exit code ${code}`)));
  if (waiting.length > 0) await runInProcess(waiting, report, env);
}
