import t from 'tap';
import { checkHelloReply, checkDialler, helloTo } from '../../../src/net/transport/handshake.js';
import { assertMatch } from '../../support/assertions.js';

const raftTiming = { tickMs: 100, electionTicks: 10, leases: true };
const host = (hostId: number, change: Partial<typeof raftTiming> = {}) => ({
  hostId,
  clusterId: 7,
  incarnation: 1,
  raftTiming: { ...raftTiming, ...change },
});

t.test('hosts with equal Raft timing accept each other', (t) => {
  t.equal(checkDialler(host(2), helloTo(host(1), 2)), null);
  t.equal(checkHelloReply(host(1), 2, helloTo(host(2), 1)), null);
  t.end();
});

t.test('hosts with and without leases accept each other', (t) => {
  t.equal(checkDialler(host(2), helloTo(host(1, { leases: false }), 2)), null);
  t.equal(checkHelloReply(host(2), 1, helloTo(host(1, { leases: false }), 2)), null);
  t.end();
});

t.test('hosts whose Raft timing differs reject each other, and say what to do', (t) => {
  for (const change of [{ tickMs: 20 }, { electionTicks: 5 }]) {
    const refused = { reason: 'timingMismatch', message: /host 1 has raft\.tick_ms .* give host 1 the settings/ };
    assertMatch(t, checkDialler(host(2), helloTo(host(1, change), 2)), refused);
    assertMatch(t, checkHelloReply(host(2), 1, helloTo(host(1, change), 2)), refused);
  }
  t.end();
});

t.test('a host that runs no Raft groups is compatible with any timing', (t) => {
  const { hostId, clusterId, incarnation } = host(1);
  t.equal(checkDialler(host(2), helloTo({ hostId, clusterId, incarnation }, 2)), null);
  t.end();
});

t.test('a host that requires version 14 rejects a peer that does not announce it, in both directions', (t) => {
  const requiring = (version: number) => ({ ...host(2), requiredVersion: () => version });
  const current = helloTo(host(1), 2);
  const old = { ...current, clusterVersionMax: undefined };
  const refused = { reason: 'versionMismatch', message: /host 1 does not support cluster version 14: stop it/ };
  assertMatch(t, checkDialler(requiring(14), old), refused);
  assertMatch(t, checkHelloReply(requiring(14), 1, old), refused);
  t.equal(checkDialler(requiring(14), current), null);
  t.equal(checkDialler(requiring(13), old), null);
  t.end();
});
