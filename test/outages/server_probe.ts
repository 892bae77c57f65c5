import { isMainThread } from 'node:worker_threads';
import { meterStalls } from './stall_meter.js';

/* Preloaded into every server, so that the servers of any checkout are measured alike. */

if (isMainThread) {
  // The packet filter recognizes a server's connections by its group id, which is therefore set to its port.
  const address = process.argv[process.argv.indexOf('--address') + 1] ?? '';
  process.setgid?.(Number(address.split(':')[1]));
  meterStalls((stall) => console.log(JSON.stringify(stall)));
}
