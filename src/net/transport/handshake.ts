import type { Ancestry } from '../../model/ancestry.js';
import { supportedVersions } from '../../model/cluster_version.js';
import { type RaftTiming, timingConflict } from '../../model/raft_timing.js';
import type { Hello } from '../wire/raft_codec.js';

/** Incremented when frames change in a way that an older version would misread. */
export const protocolVersion = 1;

/** The last cluster version whose servers do not announce what they support. */
const lastUnannouncedVersion = 13;

/** The part of an AncestryTracker (src/consensus/log/ancestry) that keeps copies of data directories out. */
export interface AncestryGuard {
  readonly isRefused: boolean;
  readonly peers: {
    recall(hostId: number): Ancestry | undefined;
    admit(hostId: number, presented: Ancestry, isConnected: boolean): 'admitted' | 'deferred' | 'refused';
    advance(hostId: number, runId: number, sequence: number): void;
    noteAnchored(hostId: number, runId: number, witnessId: number): void;
  };
  present(peerId: number): Ancestry;
  reportPosition(peerId: number): number;
  noteAccepted(): void;
  anchor(kind: 'peer', peerId: number): void;
  isAnchored(kind: 'peer', peerId: number): boolean;
  check(witnessed: Ancestry | undefined, witness: string, peerId: number): boolean;
}

export interface HostIdentity {
  readonly hostId: number;
  readonly clusterId: number;
  /** Increases each time the process starts. */
  readonly incarnation: number;
  /** Absent if the host runs no Raft groups. Such a host accepts peers with any timing. */
  readonly raftTiming?: RaftTiming;
  /** Absent if the host has no data directory. Such a host accepts peers with any ancestry. */
  readonly ancestry?: AncestryGuard;
  /** Returns the cluster version that peers must support. Absent if the host accepts any. */
  readonly requiredVersion?: () => number;
}

export interface HandshakeRejection {
  /** A short code to search for in logs. */
  readonly reason: string;
  /** A readable description of what was expected and what was received. */
  readonly message: string;
}

export function helloTo(self: HostIdentity, toId: number): Hello {
  const { hostId: fromId, clusterId, incarnation, raftTiming } = self;
  return {
    clusterId,
    fromId,
    toId,
    incarnation,
    protocolVersion,
    raftTiming,
    clusterVersionMax: supportedVersions.max,
  };
}

/** The hello of an envelope stream also has the ancestries of both hosts. */
export function exchangeHelloTo(self: HostIdentity, toId: number): Hello {
  const hello = helloTo(self, toId);
  const { ancestry } = self;
  return ancestry === undefined
    ? hello
    : { ...hello, lineage: ancestry.present(toId), witnessed: ancestry.peers.recall(toId) };
}

/** Both rejections end when a process exits, so the dialler retries as after a lost connection. */
export const directoryCopied = 'directoryCopied';
export const stillConnected = 'stillConnected';

/**
 * Checks the data directories of both hosts once the rest of a hello is accepted, and records the sender's
 * ancestry. `isConnected` says whether this host has another connection to the sender's id.
 */
export function checkAncestries(
  { hostId, ancestry }: HostIdentity,
  hello: Hello,
  isConnected: boolean,
): HandshakeRejection | null {
  if (ancestry === undefined) return null;
  const { fromId } = hello;
  const copied = (id: number): HandshakeRejection =>
    reject(directoryCopied, `host ${id} has run with another copy of its data directory`);
  if (!ancestry.check(hello.witnessed, `host ${fromId}`, fromId)) return copied(hostId);
  if (hello.refuses === true) return reject(directoryCopied, `host ${fromId} suspects a copied data directory`);
  const admission = hello.lineage === undefined ? 'admitted' : ancestry.peers.admit(fromId, hello.lineage, isConnected);
  if (admission === 'deferred') return reject(stillConnected, `another process is still connected as host ${fromId}`);
  return admission === 'refused' ? copied(fromId) : null;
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
  // An older peer could skip the fields of an entry that it does not know, and diverge without an error.
  const required = self.requiredVersion?.() ?? 0;
  if ((hello.clusterVersionMax ?? lastUnannouncedVersion) < required) {
    const remedy = 'stop it, and start it with this release (docs/upgrading.md)';
    return reject('versionMismatch', `${from} does not support cluster version ${required}: ${remedy}`);
  }
  const conflict = timingConflict(from, raftTiming, own, self.raftTiming);
  return conflict === null ? null : reject('timingMismatch', conflict);
}
