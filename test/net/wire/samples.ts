import { MsgType, newMessage } from '../../../src/raft/message.js';
import * as wire from '../../../src/net/wire/index.js';

/** The frame decoders by name. `samples` has valid input for them. */

export const decoders: Readonly<Record<string, (frame: Buffer) => unknown>> = {
  decodeBatchRequest: wire.decodeBatchRequest,
  decodeOp: wire.decodeOp,
  decodeBatchResponse: wire.decodeBatchResponse,
  decodeResult: wire.decodeResult,
  decodeWriteCommand: wire.decodeWriteCommand,
  decodeWriteResult: wire.decodeWriteResult,
  decodeValueResult: wire.decodeValueResult,
  decodeExistsResult: wire.decodeExistsResult,
  decodeKeyList: wire.decodeKeyList,
  decodeScanOp: wire.decodeScanOp,
  decodeRowsResult: wire.decodeRowsResult,
  decodeWatchResult: wire.decodeWatchResult,
  decodeWatchMore: wire.decodeWatchMore,
  decodeErrorResult: wire.decodeErrorResult,
  decodeEntryPayload: wire.decodeEntryPayload,
  decodeEnvelope: wire.decodeEnvelope,
  decodeSnapshotFrame: wire.decodeSnapshotFrame,
};

export const command: wire.WriteCommand = {
  sessionId: 2 ** 40,
  sequence: 300,
  ackedBelow: 7,
  retry: true,
  partOf: [3, 300],
  mutations: [
    { kind: 'set', key: Buffer.from('key'), value: Buffer.alloc(200, 1) },
    { kind: 'swap', key: Buffer.from('other'), expected: Buffer.from('x'), value: null },
    { kind: 'fold', key: Buffer.from('n'), by: 'sum', operand: Buffer.alloc(8, 1), expireInMs: 5 },
  ],
  checks: [{ key: Buffer.from('c'), revision: 2 ** 50 }],
  report: true,
};

const snapMessage = {
  ...newMessage(MsgType.MsgSnap, 1, 2),
  snapshot: {
    index: 500,
    term: 6,
    confState: { voters: [1, 2, 300], votersOutgoing: [], learners: [4], learnersNext: [], autoLeave: true },
  },
};

export const samples: Readonly<Record<string, Buffer>> = {
  decodeBatchRequest: wire.encodeBatchRequest(1, 2, [
    {
      id: 3,
      shardId: 4,
      confVer: 5,
      version: 6,
      timeoutMs: 7000,
      consistency: 1,
      allowForward: true,
      kind: wire.OpKind.write,
      body: wire.encodeWriteCommand(command),
    },
  ]),
  decodeWriteCommand: wire.encodeWriteCommand(command),
  decodeRowsResult: wire.encodeRowsResult({
    rows: [{ key: Buffer.from('a'), row: Buffer.from('b') }],
    more: true,
    nextKey: Buffer.from('c'),
  }),
  decodeWatchResult: wire.encodeWatchResult({
    changes: [{ key: Buffer.from('a'), row: wire.encodeTombstone('expire', 2 ** 50) }],
    sinceRevision: 300,
  }),
  decodeEntryPayload: wire.encodeEntryPayload(
    [{ kind: 'write', bytes: wire.encodeWriteCommand(command) }],
    wire.plainStamp(1),
  ),
  decodeEnvelope: wire.encodeEnvelope({
    hello: { clusterId: 1, fromId: 2, toId: 3, incarnation: 2 ** 41, protocolVersion: 1 },
    messages: [
      {
        groupId: 9,
        message: {
          ...newMessage(MsgType.MsgApp, 1, 2),
          entries: [{ term: 1, index: 2, type: 0, data: Buffer.alloc(9) }],
        },
      },
      { groupId: 9, message: snapMessage },
    ],
    beat: {
      sequence: 1,
      syncAgeMs: 2,
      diskFull: true,
      clock: {
        timeMs: 1,
        generation: 2,
        clusterTimeMs: 3,
        highestRevision: 4,
        sentMs: 5,
        echoMs: 6,
        echoGeneration: 7,
      },
      heartbeats: [{ groupId: 1, from: 2, to: 3, term: 4, commit: 5, context: 6, sleep: 0 }],
      responses: [],
      missingHostIds: [4],
    },
    termChecks: [{ round: 5, numbers: [9, 2, 4] }],
    termCheckReplies: [{ round: 6, numbers: [0] }],
    forwards: [{ id: 1, payload: Buffer.from('p') }],
    forwardResponses: [],
    removalNotices: [{ groupId: 1, replicaId: 2, confVer: 3, version: 4 }],
  }),
  decodeSnapshotFrame: wire.encodeSnapshotFrame({
    kind: 'head',
    hello: null,
    snapshotId: 3,
    head: { groupId: 9, message: snapMessage, descriptor: Buffer.from([8, 1]), formatVersion: 1 },
  }),
};
