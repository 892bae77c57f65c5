import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';

/** What the test passes to a client process, as JSON in its first argument. */
export interface ClientSettings {
  readonly name: string;
  readonly seed: number;
  /** The checkout whose client library is loaded. */
  readonly root: string;
  readonly placement: readonly string[];
  readonly storeProtocol: 'tcp' | 'grpc';
  /** Whether this application also moves replicas, which sends snapshots between the stores. */
  readonly movesReplicas?: boolean;
  /** The paths of PEM files. */
  readonly tls?: { readonly ca: string; readonly cert: string; readonly key: string } | undefined;
  readonly ports: Readonly<Record<'redis' | 'denoKv' | 'dashboard' | 'metrics', readonly string[]>>;
}

export function clientSettings(): ClientSettings {
  return JSON.parse(process.argv[2] ?? '') as ClientSettings;
}

export interface Workload {
  /** Each activity is repeated in a loop of its own. */
  readonly activities: Readonly<Record<string, () => Promise<unknown>>>;
  readonly intervalMs: number;
  /** Any other error ends the process, as does an uncaught exception or an unhandled rejection. */
  readonly isExpected: (error: unknown) => boolean;
  readonly close: () => Promise<void>;
}

/**
 * Runs the activities and obeys the commands on standard input:
 *
 * - `check` prints "available" once every activity has begun and succeeded after the command. Until then,
 *   those that have succeeded are not repeated, which leaves the CPU to the recovering cluster.
 * - `pause` prints "paused" once no activity runs.
 * - The end of the input closes the clients. The process must then exit by itself.
 */
export function runWorkload({ activities, intervalMs, isExpected, close }: Workload): void {
  let unconfirmed = new Set<string>();
  let state: 'running' | 'paused' | 'closed' = 'running';
  const running = new Set<Promise<void>>();
  const attempt = async (name: string, activity: () => Promise<unknown>): Promise<void> => {
    const waiting = unconfirmed;
    try {
      await activity();
      if (waiting.delete(name) && waiting.size === 0) console.log('available');
    } catch (error) {
      if (!isExpected(error)) throw error;
      if (waiting.has(name)) console.error(`${name}: ${String(error)}`);
    }
  };
  const repeat = async (name: string, activity: () => Promise<unknown>): Promise<void> => {
    while (state !== 'closed') {
      if (state === 'running' && (unconfirmed.size === 0 || unconfirmed.has(name))) {
        const one = attempt(name, activity);
        running.add(one);
        await one;
        running.delete(one);
      }
      await sleep(intervalMs);
    }
  };
  for (const [name, activity] of Object.entries(activities)) void repeat(name, activity);
  const report = setInterval(() => {
    if (unconfirmed.size > 0) console.error(`not available yet: ${[...unconfirmed].join(', ')}`);
  }, 5_000);
  const commands = createInterface({ input: process.stdin });
  commands.on('line', (command) => {
    if (command === 'check') unconfirmed = new Set(Object.keys(activities));
    if (command !== 'pause') return;
    state = 'paused';
    void Promise.all(running).then(() => console.log('paused'));
  });
  commands.on('close', () => {
    state = 'closed';
    clearInterval(report);
    void close().then(() => {
      console.log('closed');
      setInterval(() => console.error(`still alive: ${process.getActiveResourcesInfo().join(', ')}`), 5_000).unref();
    });
  });
}
