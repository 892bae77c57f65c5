import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import type * as generated from '../../src/net/wire/generated_messages.js';
import * as raftCodec from '../../src/net/wire/raft_codec.js';
import * as meta from '../../src/gen/skerry/v1/meta.js';
import * as placement from '../../src/gen/skerry/v1/placement.js';
import * as recovery from '../../src/gen/skerry/v1/placement_recovery.js';
import { runHistory, type Subject } from '../consensus/log/ancestry/long_histories.js';
import { type Build, currentBuild } from '../consensus/log/ancestry/model_server.js';
import { buildRelease, requiresRelease } from './support/releases.js';

const release = '50163e2a';
const firstSeed = Number(process.env['SEED'] ?? 1);
const seeds = Number(process.env['SEED_COUNT'] ?? 60);

async function loadModule<Module>(path: string): Promise<Module> {
  return (await import(pathToFileURL(join(await buildRelease(release), 'dist/src', path)).href)) as Module;
}

async function loadBuild(): Promise<Build> {
  const { AncestryTracker } = await loadModule<Build>('consensus/log/ancestry/ancestry_tracker.js');
  const { Lineage } = await loadModule<Build>('gen/skerry/v1/meta.js');
  return { AncestryTracker, Lineage, hasAnchors: false };
}

interface Codec<Message> {
  create(fields: object): Message;
  encode(message: Message): { finish(): Uint8Array };
  decode(bytes: Uint8Array): Message;
}

// The anchors wait for no cluster version, so they must not change what an earlier release reads.
await t.test(
  'release 0.6.0 reads every message and file as if it had no anchors',
  requiresRelease(release),
  async (t) => {
    const { decodeGenerated } = await loadModule<typeof generated>('net/wire/generated_messages.js');
    const run = { runId: 3, startSequence: 20, startedAtMs: 1 };
    const anchors = { byWitnessId: { 7: { runId: 2, startSequence: 10, endSequence: 20 } }, sinceSequence: 5 };
    const earlier = { links: [{ runId: 2, successor: run }] };
    const plain = { logId: 'log', runs: [run], sequence: 30, createdAtMs: 1 };
    const position = { witnessId: 7, runId: 3, sequence: 30 };
    const anchored = { ...plain, anchors, earlier, anchored: position, copied: { runIds: [4] } };
    const cases: [file: string, name: string, fields: object, additions: object][] = [
      ['meta', 'Lineage', plain, anchored],
      ['meta', 'OwnLineage', { runs: [run] }, { earlier, peerAnchors: anchors, otherAnchors: anchors }],
      ['meta', 'WitnessedLineages', { peers: { 1: plain } }, { peers: { 1: anchored } }],
      ['placement', 'StoreSessionRequest', { storeId: 1, lineage: plain }, { lineage: anchored, anchoredAt: 7 }],
      ['placement', 'StoreSessionResponse', { witnessed: plain }, { witnessed: anchored, memberId: 7 }],
      ['placement_recovery', 'DescribeStoreRequest', { withCatalog: true }, { anchored: { memberId: 1, runId: 3 } }],
    ];
    const codecs = { ...meta, ...placement, ...recovery } as unknown as Record<string, Codec<object>>;
    for (const [file, name, fields, additions] of cases) {
      const current = must(codecs[name], name);
      const old = must((await loadModule<typeof codecs>(`gen/skerry/v1/${file}.js`))[name], name);
      const encode = (message: object): Buffer => Buffer.from(current.encode(current.create(message)).finish());
      const [before, after] = [encode(fields), encode({ ...fields, ...additions })];
      t.ok(after.length > before.length, `${name} has the additions`);
      t.strictSame(Buffer.from(old.encode(decodeGenerated(old, after)).finish()), before, name);
    }
    const { decodeEnvelope } = await loadModule<typeof raftCodec>('net/wire/raft_codec.js');
    const envelope = { hello: null, messages: [], beat: null, forwards: [], forwardResponses: [], removalNotices: [] };
    const frame = raftCodec.encodeEnvelope({ ...envelope, logSequence: 30, anchored: true });
    t.strictSame(decodeEnvelope(frame), { ...envelope, logSequence: 30 });
  },
);

for (const subject of ['store', 'member'] satisfies Subject[]) {
  const name = `upgrades and rollbacks refuse no healthy ${subject}, and hide no copy that runs only this release`;
  await t.test(name, requiresRelease(release), async (t) => {
    const builds = [currentBuild, await loadBuild()];
    const tally = { forgetfulCopies: 0, forgetfulOriginals: 0, takeovers: 0 };
    for (let seed = firstSeed; seed < firstSeed + seeds; seed++) await runHistory(subject, builds, seed, tally);
    t.comment(JSON.stringify(tally));
    t.ok(tally.forgetfulCopies > 0 && tally.forgetfulOriginals > 0, 'both have forgotten the runs of a witness');
  });
}
