import { setImmediate } from 'node:timers/promises';
import type { Disk } from '../../../../src/base/disk.js';
import { silentLogger } from '../../../../src/base/logger.js';
import type { Runtime } from '../../../../src/base/runtime.js';
import { AncestryTracker } from '../../../../src/consensus/log/ancestry/ancestry_tracker.js';
import { currentRunId } from '../../../../src/model/ancestry.js';
import { checkAncestries, exchangeHelloTo } from '../../../../src/net/transport/handshake.js';
import { MemberPositions } from '../../../../placement/members/member_positions.js';
import { checkRegisteringDirectory, checkSessionDirectory } from '../../../../placement/services/directory_checks.js';
import { ClusterState } from '../../../../placement/state/cluster_state.js';

export const storeIds = [1, 2, 3];
export const memberId = 1;

export interface Directory {
  readonly logId: string;
  readonly syncedSequence: number;
  readonly files: Readonly<Record<string, Buffer>>;
}

interface Process {
  readonly tracker: AncestryTracker;
  readonly log: { readonly id: string; syncedSequence: number; advance(): void };
  readonly files: Record<string, Buffer>;
}

/** The files of the tracker, on a disk that never fails. */
export function diskWith(files: Record<string, Buffer>): Disk {
  const name = (path: string): string => path.slice(path.lastIndexOf('/') + 1);
  const done = <T>(value?: T): Promise<T | undefined> => Promise.resolve(value);
  const open = (path: string) => ({
    size: () => done(files[name(path)]?.length),
    read: () => done(files[name(path)]),
    write: (parts: Buffer[]) => done((files[name(path)] = Buffer.concat(parts))),
    datasync: done,
    close: done,
  });
  return {
    list: () => done(Object.keys(files).filter((one) => !one.endsWith('.new'))),
    open: (path: string) => done(open(path)),
    rename: (from: string, to: string) => done(Object.assign(files, { [name(to)]: files[name(from)] })),
    syncDirectory: done,
  } as unknown as Disk;
}

async function startProcess(directory: Directory, startedAtMs: number): Promise<Process> {
  const files = { ...directory.files };
  const log = { id: directory.logId, syncedSequence: directory.syncedSequence, advance: () => undefined };
  const runtime = {
    nowMs: () => 0,
    wallMs: () => startedAtMs,
    random: () => startedAtMs / 1024,
    every: () => ({ cancel: () => undefined }),
  } as unknown as Runtime;
  const failure = { copyError: (evidence: string) => new Error(evidence), fatal: () => undefined };
  const location = { disk: diskWith(files), directory: '/log', logger: silentLogger };
  return { tracker: await AncestryTracker.open({ ...location, ...failure, runtime, log }), log, files };
}

/**
 * An immutable state of a server's process, with the real tracker. The state is the list of calls that led to
 * it, so it can be copied like the memory of a virtual machine. Equal states are the same object, and each
 * call runs only once for a state.
 */
export class Server {
  static readonly #known = new Map<string, Server>();
  static readonly #started = new Map<string, Server>();
  readonly id = Server.#known.size;
  readonly directory: Directory;
  readonly isRefused: boolean;
  readonly #replay: () => Promise<Process>;
  readonly #results = new Map<string, [Server, unknown]>();

  private constructor({ tracker, log, files }: Process, replay: () => Promise<Process>) {
    this.directory = { logId: log.id, syncedSequence: log.syncedSequence, files: { ...files } };
    this.isRefused = tracker.isRefused;
    this.#replay = replay;
  }

  static async start(directory: Directory, startedAtMs: number): Promise<Server> {
    const key = JSON.stringify([directory, startedAtMs]);
    const replay = (): Promise<Process> => startProcess(directory, startedAtMs);
    const server = Server.#started.get(key) ?? Server.#of(await replay(), replay);
    Server.#started.set(key, server);
    return server;
  }

  static #of(process: Process, replay: () => Promise<Process>): Server {
    const { tracker, log, files } = process;
    const presented = [undefined, ...storeIds].map((peerId) => tracker.present(peerId));
    const records = [tracker.peers, tracker.stores, tracker.members].map((witness) => witness.recallAll());
    const key = JSON.stringify([
      log.syncedSequence,
      tracker.isRefused,
      presented,
      records,
      files['runs']?.toString('hex'),
    ]);
    const server = Server.#known.get(key) ?? new Server(process, replay);
    Server.#known.set(key, server);
    return server;
  }

  /** Returns the state after a call, and its result. `inputs` identifies the call and its arguments. */
  async call<T>(inputs: readonly unknown[], run: (process: Process) => T | Promise<T>): Promise<[Server, T]> {
    const key = JSON.stringify(inputs);
    const known = this.#results.get(key);
    if (known !== undefined) return known as [Server, T];
    const process = await this.#replay();
    const result = await run(process);
    const replay = async (): Promise<Process> => {
      const again = await this.#replay();
      await run(again);
      return again;
    };
    const outcome: [Server, T] = [Server.#of(process, replay), structuredClone(result)];
    this.#results.set(key, outcome);
    return outcome;
  }

  async write(batches: number): Promise<Server> {
    const [next] = await this.call(['write', batches], ({ log }) => (log.syncedSequence += batches));
    return next;
  }
}

/** The position in a later frame of a connection. The first frame makes the server record its acceptance. */
async function reportPosition(tracker: AncestryTracker, peerId?: number): Promise<number> {
  tracker.reportPosition(peerId);
  await setImmediate();
  return tracker.reportPosition(peerId);
}

/** The two servers after a contact, in the order of the arguments, and whether they have exchanged frames. */
export type Contact = readonly [Server, Server, isConnected: boolean];

/** The handshake of the transport between two stores, and then one frame in each direction. */
export async function connectStores(dialler: Server, acceptor: Server, from: number, to: number): Promise<Contact> {
  const host = (hostId: number, ancestry: AncestryTracker) => ({ hostId, clusterId: 1, incarnation: 1, ancestry });
  const [, hello] = await dialler.call(['hello', from, to], ({ tracker }) => exchangeHelloTo(host(from, tracker), to));
  const [replied, reply] = await acceptor.call(['accept', hello], ({ tracker }) => {
    const refuses = checkAncestries(host(to, tracker), hello, false) !== null;
    return { ...exchangeHelloTo(host(to, tracker), from), refuses };
  });
  const [checked, rejection] = await dialler.call(['check', reply], ({ tracker }) =>
    checkAncestries(host(from, tracker), reply, false),
  );
  if (reply.refuses || rejection !== null) return [checked, replied, false];
  const send = (server: Server, peerId: number) =>
    server.call(['send', peerId], async ({ tracker }) => ({
      sequence: await reportPosition(tracker, peerId),
      runId: currentRunId(tracker.present(peerId)),
    }));
  const receive = async (server: Server, peerId: number, frame: { sequence: number; runId: number }) => {
    const [next] = await server.call(['receive', peerId, frame], ({ tracker }) => {
      tracker.peers.advance(peerId, frame.runId, frame.sequence);
      tracker.noteAccepted();
    });
    return next;
  };
  const [[sender, frame], [responder, response]] = [await send(checked, to), await send(replied, from)];
  return [await receive(sender, to, response), await receive(responder, from, frame), true];
}

const state = new ClusterState();
for (const storeId of storeIds) {
  const address = `store-${storeId}`;
  state.stores.put({ storeId, address, labels: [], state: 'up', version: '', engine: '', directoryId: address });
}
const work = { sessions: new Set<number>() };

/** A session of a store with the placement leader: its first frame, the response and one report. */
export async function openSession(store: Server, leader: Server, storeId: number): Promise<Contact> {
  const [, first] = await store.call(['open', storeId], ({ tracker }) => ({
    storeId,
    lineage: tracker.present(),
    witnessedMembers: { byMemberId: tracker.members.recallAll() },
  }));
  const [opened, { refusal, positions }] = await leader.call(['serve', first], async ({ tracker }) => {
    const options = { memberId, ancestry: tracker };
    const refusal = checkSessionDirectory({ state, options }, work, first);
    if (refusal === null) await reportPosition(tracker);
    const feed = new MemberPositions(options, () => [{ memberId, address: 'member' }]);
    return { refusal, positions: refusal === null ? feed.take() : [] };
  });
  const [responded, sequence] = await store.call(['response', refusal, positions], ({ tracker }) => {
    tracker.members.follow(positions);
    return tracker.check(refusal?.witnessed, 'placement') && refusal === null ? reportPosition(tracker) : 0;
  });
  if (refusal !== null) return [responded, opened, false];
  const runId = currentRunId(first.lineage);
  const [reported] = await opened.call(['report', storeId, runId, sequence], ({ tracker }) =>
    tracker.stores.advance(storeId, runId, sequence),
  );
  return [responded, reported, true];
}

/** Whether the leader gives the id of a store to a directory that is from before that store registered. */
export async function reissuesStoreId(leader: Server, storeId: number): Promise<boolean> {
  const request = { storeId: 0, directoryId: `store-${storeId}` };
  const [, refusal] = await leader.call(['register', request], ({ tracker }) =>
    checkRegisteringDirectory({ state, options: { memberId, ancestry: tracker } }, work, request),
  );
  return refusal === null;
}
