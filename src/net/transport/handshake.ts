import { type RaftTiming, timingConflict } from '../../model/raft_timing.js';
import type { Hello } from '../wire/raft_codec.js';

/** Incremented when frames change in a way that an older version would misread. */
export const protocolVersion = 1;

export interface HostIdentity {
  readonly hostId: number;
  readonly clusterId: number;
  /** Increases each time the process starts. */
  readonly incarnation: number;
  /** Absent if the host runs no Raft groups. Such a host accepts peers with any timing. */
  readonly raftTiming?: RaftTiming;
}

export interface HandshakeRejection {
  /** A short code to search for in logs. */
  readonly reason: string;
  /** A readable description of what was expected and what was received. */
  readonly message: string;
}

export function helloTo(self: HostIdentity, toId: number): Hello {
  const { hostId: fromId, clusterId, incarnation, raftTiming } = self;
  return { clusterId, fromId, toId, incarnation, protocolVersion, raftTiming };
}

function reject(reason: string, message: string): HandshakeRejection {
  return { reason, message };
}

/** Validates the hello that a dialled host sent in reply. */
export function checkHelloReply(self: HostIdentity, peerId: number, hello: Hello | null): HandshakeRejection | null {
  if (hello !== null && hello.clusterId === self.clusterId && hello.fromId !== peerId) {
    return reject('hostMismatch', `dialled host ${peerId}, but host ${hello.fromId} responded`);
  }
  return checkHello(self, hello);
}

/** Validates the hello of a host that opened an exchange stream to this host. */
export function checkDialler(self: HostIdentity, hello: Hello | null): HandshakeRejection | null {
  const rejection = checkHello(self, hello);
  if (rejection !== null || hello === null || hello.fromId < self.hostId) return rejection;
  return reject(
    'wrongDirection',
    `host ${hello.fromId} dialled host ${self.hostId}, but only the host with the lower id may dial`,
  );
}

export function checkHello(self: HostIdentity, hello: Hello | null): HandshakeRejection | null {
  if (hello === null) return reject('helloMissing', 'the first frame has no hello');
  const { clusterId, fromId, toId, raftTiming } = hello;
  const [from, own] = [`host ${fromId}`, `host ${self.hostId}`];
  if (clusterId !== self.clusterId) {
    return reject('clusterMismatch', `${from} belongs to cluster ${clusterId}, ${own} to cluster ${self.clusterId}`);
  }
  if (hello.protocolVersion !== protocolVersion) {
    const message = `${from} speaks protocol version ${hello.protocolVersion}, ${own} version ${protocolVersion}`;
    return reject('protocolMismatch', message);
  }
  if (toId !== self.hostId) return reject('hostMismatch', `${from} asked for host ${toId}, but this is ${self.hostId}`);
  if (fromId === 0 || fromId === self.hostId) return reject('hostMismatch', `${from} cannot be a peer of ${own}`);
  const conflict = timingConflict(from, raftTiming, own, self.raftTiming);
  return conflict === null ? null : reject('timingMismatch', conflict);
}
