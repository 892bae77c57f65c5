import { text } from 'node:stream/consumers';
import { type JobIdentity, JobProcesses } from './job_processes.js';

/**
 * A process that terminates the job of `skerry lock` if skerry is killed or crashes, before the lock expires.
 * Its standard input is a pipe from skerry, which the system closes however skerry ends. After a normal end
 * of the job, skerry kills the watchdog first.
 */
const { identity, graceMs } = JSON.parse(process.argv[2] ?? '') as { identity: JobIdentity; graceMs: number };
const job = new JobProcesses(identity);
job.scan();
await text(process.stdin);
await job.terminate(graceMs);
