import { must } from '../../../src/base/assert.js';
import { countCompilations } from '../compiler_trace.js';
import { resumeSeconds, settleSeconds } from '../limits.js';
import { cpuSeconds, machineCpuSeconds } from '../process_meters.js';
import { type Figures, type Report, showFigure } from '../report.js';
import type { LoadGenerator } from './generator.js';
import { type Isolation, listPids } from './isolation.js';
import { checkLoad } from './load_check.js';
import type { LoadRequest } from './protocol.js';
import type { System } from './systems.js';
import { warmUp, warmUpUntilCompiled } from '../warmup.js';
import type { WriteCounts } from '../write_check.js';

/** One load on one system. */
export interface LoadCase extends Pick<
  LoadRequest,
  'operation' | 'callers' | 'clientPerCaller' | 'pipeline' | 'keys' | 'valueBytes'
> {
  /** The name of the case in the report. */
  readonly name: string;
  /** The generators, among which the callers are divided equally. */
  readonly generators: readonly LoadGenerator[];
  readonly serverPids: readonly number[];
  readonly observe?: System['observe'];
}

export interface Schedule {
  readonly rounds: number;
  /** The measured time of a case in each round. */
  readonly seconds: number;
  /** The time for which each case runs before the first round, so that its code is compiled. */
  readonly warmup: number;
  /**
   * Stops the idle systems of a comparison. The warm-up then ends when V8 has stopped compiling, and `warmup`
   * is its limit. traceCompilers() must precede the start of the systems.
   */
  readonly isolation?: Isolation;
}

export const rate = 'calls/s';
export const serverCpu = 'CPU us/call of the servers';
const cpu = 'CPU us/call';
const otherCores = 'cores used by other processes';
const compilations = 'compilations/s';
const failed = 'failed calls';

/**
 * Measures each case once per round, and reverses the order in every other round. Changes in the speed of the
 * machine then affect all cases alike, and cancel out of the ratios within a round.
 * @throws Error if the first round of a case does not write what the case describes
 */
export async function measureInRounds(cases: readonly LoadCase[], schedule: Schedule, report: Report): Promise<void> {
  const { isolation, warmup } = schedule;
  const unreportedFailures = new Map<LoadCase, number>();
  const warmedSeconds = new Map<LoadCase, number>();
  const runUnreported = async (load: LoadCase, seconds: number): Promise<Figures> => {
    const result = await measure(load, 0, seconds);
    unreportedFailures.set(load, (unreportedFailures.get(load) ?? 0) + result.failed);
    return result.figures;
  };
  if (isolation === undefined) await warmUp(cases, warmup, runUnreported);
  else {
    const compiling = await warmUpUntilCompiled(cases, warmup, async (load, seconds) => {
      isolation.switchTo(load);
      const { [rate]: calls = NaN, [compilations]: compiled = NaN } = await runUnreported(load, seconds);
      warmedSeconds.set(load, (warmedSeconds.get(load) ?? 0) + seconds);
      console.log(`${load.name}, warm-up: ${rate} ${showFigure(calls)}, ${compilations} ${showFigure(compiled)}`);
      return countCompilations(listPids(load)) === 0 ? null : compiled;
    });
    for (const { name } of compiling) report.note(`WARNING: ${name}: V8 was still compiling; raise --warmup.`);
  }
  for (let round = 0; round < schedule.rounds; round++) {
    for (const load of round % 2 === 0 ? cases : [...cases].reverse()) {
      if (isolation?.switchTo(load) === true) await runUnreported(load, resumeSeconds);
      const run = async (): Promise<Measurement> => {
        const running = measure(load, settleSeconds, schedule.seconds);
        const [result, observed] = await Promise.all([running, load.observe?.(running)]);
        return { ...result, figures: { ...result.figures, ...observed } };
      };
      const { reader } = must(load.generators[0], 'a load generator');
      const { figures } = await (round === 0 ? checkLoad(load.name, reader, load, run) : run());
      report.add(load.name, {
        ...figures,
        [failed]: (figures[failed] ?? 0) + (unreportedFailures.get(load) ?? 0),
        'warm-up s': warmedSeconds.get(load) ?? warmup,
      });
      unreportedFailures.delete(load);
    }
  }
}

interface Measurement extends WriteCounts {
  readonly figures: Figures;
}

async function measure(load: LoadCase, settle: number, seconds: number): Promise<Measurement> {
  const { operation, keys, valueBytes, generators, clientPerCaller, pipeline } = load;
  const callers = Math.ceil(load.callers / generators.length);
  const request = { operation, keys, valueBytes, callers, clientPerCaller, pipeline, settleSeconds: settle, seconds };
  const pids = listPids(load);
  const compiledBefore = countCompilations(pids);
  const before = { own: sum(pids.map(cpuSeconds)), machine: machineCpuSeconds(), ms: performance.now() };
  const serversBefore = sum(load.serverPids.map(cpuSeconds));
  const results = await Promise.all(generators.map((generator) => generator.run(request)));
  const ownSeconds = sum(pids.map(cpuSeconds)) - before.own;
  const otherSeconds = Math.max(0, machineCpuSeconds() - before.machine - ownSeconds);
  const failure = results.find((result) => result.failed > 0);
  if (failure !== undefined) console.log(`${load.name}: a call failed: ${failure.firstError}`);
  const counts = {
    succeeded: sum(results.map((result) => result.succeeded)),
    failed: sum(results.map((result) => result.failed)),
  };
  const figures = {
    [rate]: sum(results.map((result) => result.measured)) / seconds,
    // With several generators, these are the percentiles of the slowest one.
    'p50 ms': Math.max(...results.map((result) => result.p50Ms)),
    'p99 ms': Math.max(...results.map((result) => result.p99Ms)),
    [cpu]: (ownSeconds * 1e6) / counts.succeeded,
    [serverCpu]: ((sum(load.serverPids.map(cpuSeconds)) - serversBefore) * 1e6) / counts.succeeded,
    [otherCores]: (otherSeconds * 1000) / (performance.now() - before.ms),
    [failed]: counts.failed,
    // The first compilation of a new thread empties the trace of its process, so the count can fall.
    [compilations]: Math.abs(countCompilations(pids) - compiledBefore) / (settle + seconds),
  };
  return { ...counts, figures };
}

function sum(values: readonly number[]): number {
  return values.reduce((a, b) => a + b, 0);
}

/** Returns the number of failed calls of a case in all rounds and in the warm-up. */
export function countFailedCalls(report: Report, name: string): number {
  return sum(report.values(name, failed));
}

/** Returns a table with a header and one row per case. */
export function summarizeCases(report: Report, names: readonly string[]): string[][] {
  const rows = names.map((name) => [
    name,
    report.showRange(name, rate),
    ...['p50 ms', 'p99 ms', cpu, otherCores].map((figure) => showFigure(report.median(name, figure))),
    showFigure(countFailedCalls(report, name)),
  ]);
  return [['case', rate, 'p50 ms', 'p99 ms', cpu, 'other cores', failed], ...rows];
}
