import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { performance } from 'node:perf_hooks';
import { nodeRuntime } from '../src/base/node_runtime.js';
import { certificatePaths, loopbackNames, writeCertificates } from '../src/tools/certificates/certificates.js';
import { TlsDialler } from '../src/net/tls/tls_dialler.js';
import { TlsFiles } from '../src/net/tls/tls_files.js';
import { dial } from '../src/net/transport/port/host_port.js';
import { encodePreamble } from '../src/net/transport/frames/frame_format.js';
import type { PortCpu } from './support/parts/handshake_port.js';
import { repeat } from './support/drive.js';
import { workload } from './support/workload.js';

const specs = {
  connections: { kind: 'integer', about: 'connections per run', default: 500, min: 1, max: 100_000 },
  outstanding: { kind: 'integers', about: 'numbers of concurrent handshakes', default: '1,100', max: 10_000 },
  runs: { kind: 'integer', about: 'runs', default: 5, min: 1, max: 1_000 },
} as const;

/** `npm run bench -- handshake --outstanding 1,100` measures how long TLS handshakes block the event loop. */
export const run = workload('handshake', specs, async ({ connections, outstanding, runs }, report) => {
  const directory = await mkdtemp(join(tmpdir(), 'certificates-'));
  await writeCertificates({ directory, hosts: loopbackNames, users: ['ada'], days: 1 });
  const sources = { ca: certificatePaths(directory, 'ca').cert, ...certificatePaths(directory, 'user-ada') };
  const dialler = new TlsDialler(new TlsFiles(sources, nodeRuntime(), () => undefined), 'store');
  const child = fork(new URL('./support/parts/handshake_port.js', import.meta.url), [directory]);
  const [address] = (await once(child, 'message')) as [string];
  const sampleListenerCpu = async (): Promise<PortCpu> => {
    child.send('');
    return ((await once(child, 'message')) as [PortCpu])[0];
  };
  for (let round = 0; round <= runs; round++) {
    for (const width of outstanding) {
      await sampleListenerCpu();
      const startMs = performance.now();
      await repeat(connections, width, () => connect(address, dialler));
      const seconds = (performance.now() - startMs) / 1_000;
      const { allMs, turnMs } = await sampleListenerCpu();
      // The first round warms up.
      if (round === 0) continue;
      report.add(`${width} at a time`, {
        'p99 event loop iteration, CPU ms': turnMs.p99,
        'longest event loop iteration, CPU ms': turnMs.max,
        'CPU per connection ms': allMs / connections,
        'connections/s': connections / seconds,
      });
    }
  }
  child.disconnect();
});

/** Resolves once the server has responded. Reconnects if the server closes the connection under overload. */
async function connect(address: string, dialler: TlsDialler): Promise<void> {
  let hasResponded = false;
  while (!hasResponded) {
    const socket = dial(address, dialler);
    socket.on('error', () => undefined);
    socket.on('data', () => (hasResponded = true));
    socket.write(encodePreamble('client'));
    await new Promise((resolve) => socket.once('close', resolve));
  }
}
