import t from 'tap';
import { LinkMonitor } from '../../../store/placement/link_monitor.js';

/** The monitor of store 1, which learns of store 2. Its probes end when the test says so. */
function startMonitor() {
  const network = {
    storeIds: null as number[] | null,
    isUp: false,
    probes: [] as ((problem: string | null) => void)[],
  };
  const monitor = new LinkMonitor({
    storeId: 1,
    runtime: { nowMs: () => 0 },
    transport: {
      isConnected: () => network.isUp,
      probe: (_storeId, done) => void network.probes.push(done),
      stats: () => [],
    },
    otherStoreIds: () => network.storeIds,
  });
  const endProbes = () => {
    for (const done of network.probes.splice(0)) done(network.isUp ? null : 'connection refused');
  };
  return { network, monitor, endProbes };
}

t.test('a link that comes up is reported without a periodic check or report, after any history', (t) => {
  const events = ['list', 'check', 'probed', 'report', 'poll'] as const;
  const length = 5;
  const late: string[] = [];
  for (let number = 0; number < events.length ** length; number++) {
    const history = Array.from({ length }, (_, at) => events[Math.floor(number / events.length ** at) % events.length]);
    const { network, monitor, endProbes } = startMonitor();
    let report = monitor.report();
    let reports = 0;
    const poll = () => {
      if (!monitor.checkImproved()) return;
      report = monitor.report();
      reports++;
    };
    for (const event of history) {
      if (event === 'list') network.storeIds = [2];
      else if (event === 'check') monitor.check();
      else if (event === 'probed') endProbes();
      else if (event === 'report') report = monitor.report();
      else poll();
    }
    network.storeIds = [2];
    network.isUp = true;
    for (let polls = 0; polls < 10; polls++) {
      poll();
      endProbes();
    }
    const isUsable = report.storesListed && report.disconnectedStoreIds.length + report.failed.length === 0;
    if (!isUsable || reports > 3) late.push(history.join(' '));
  }
  t.strictSame(late.slice(0, 5), []);
  t.end();
});
