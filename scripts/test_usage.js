// The lines that a test process adds to its output for the runner. They are comments in TAP.
import { existsSync, readdirSync, readFileSync } from 'node:fs';

/** The CPU time that the process has used so far follows, in seconds. */
export const usagePrefix = '# CPU seconds: ';
/** The previous file of a shared process has passed, and the next one starts. */
export const nextFileLine = '# next file';
/** The name of a test that belongs to the further rounds follows (test/support/rounds.ts). */
export const leftOutPrefix = '# left out: ';
const ticksPerSecond = 100;

/** Returns the CPU time of a process and of its descendants, whether they have ended or not. */
function treeSeconds(pid) {
  try {
    const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').at(-1).split(' ');
    // These are utime, stime, cutime and cstime in proc(5).
    const own = fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks), 0) / ticksPerSecond;
    const lists = readdirSync(`/proc/${pid}/task`).map((task) => `/proc/${pid}/task/${task}/children`);
    const children = lists.filter(existsSync).flatMap((list) => readFileSync(list, 'utf8').match(/\d+/g) ?? []);
    return children.reduce((sum, child) => sum + treeSeconds(child), own);
  } catch (error) {
    if (error.code !== 'ENOENT' && error.code !== 'ESRCH') throw error;
    // A descendant has just ended, or this system has no /proc.
    const { user, system } = process.cpuUsage();
    return pid === process.pid ? (user + system) / 1e6 : 0;
  }
}

export function reportUsage() {
  process.stdout.write(`${usagePrefix}${treeSeconds(process.pid)}\n`);
}
