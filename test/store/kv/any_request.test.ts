import t from 'tap';
import { anonymous } from '../../../src/model/identity.js';
import { Prng } from '../../../src/base/prng.js';
import { Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import { decodeBatchResponse, encodeBatchRequest, OpKind, type WireOp } from '../../../src/net/wire/kv_codec.js';
import { BatchStream } from '../../../store/kv/batch_stream.js';
import { MessageMaker } from '../../fuzz/message_maker.js';
import { StoreWorld } from '../support/store_world.js';
import { variants } from '../../support/rounds.js';

const frames = 400;
const opsPerFrame = 8;

/** The message type of each operation's body. An empty name means a plain key. */
const contents: readonly (readonly [OpKind, string])[] = [
  [OpKind.write, 'WriteCommand'],
  [OpKind.write, 'WriteCommand'],
  [OpKind.write, 'WriteCommand'],
  [OpKind.get, ''],
  [OpKind.exists, ''],
  [OpKind.batchGet, 'KeyList'],
  [OpKind.scan, 'ScanOp'],
  [OpKind.watch, 'ScanOp'],
  [OpKind.copy, 'CopyOp'],
];

for (const partitioning of variants([Partitioning.HASH, Partitioning.RANGE])) {
  t.test(`stores respond to any request without crashing (partitioning ${partitioning})`, async (t) => {
    const world = await StoreWorld.start();
    await world.create(world.shard(1, [1, 2, 3], { partitioning }));
    const prng = new Prng(1);
    const maker = new MessageMaker(prng);
    const waiting = new Map<number, string>();
    const streams = [1, 2].map((storeId) => {
      const write = (frame: Buffer, tail: readonly Buffer[]): boolean => {
        for (const { id } of decodeBatchResponse(Buffer.concat([frame, ...tail]))) waiting.delete(id);
        return true;
      };
      const ended = (problem: string | null): void => void t.fail(`the stream has ended: ${problem ?? ''}`);
      const link = { identity: anonymous, write, pause: () => undefined, resume: () => undefined, end: ended };
      return new BatchStream(world.store(storeId).store.kv, link);
    });
    let id = 0;
    const newOp = (): WireOp => {
      const [kind, name] = maker.pick(contents);
      const body = name === '' ? maker.key() : maker.message(name);
      const consistency = prng.int(0, 4);
      const where = { shardId: 1, confVer: 0, version: 0, timeoutMs: 0, consistency, allowForward: prng.chance(0.5) };
      waiting.set(++id, `${kind} ${body.toString('hex', 0, 200)}`);
      return { id, kind, body, ...where };
    };
    for (let frame = 0; frame < frames; frame++) {
      const ops = Array.from({ length: opsPerFrame }, newOp);
      // Grant credit to a random watch, or cancel it.
      const more = { ...newOp(), id: prng.int(1, id), kind: OpKind.watchMore, body: maker.message('WatchMore') };
      maker.pick(streams).frame(encodeBatchRequest(77, 0, [...ops, more]));
      waiting.delete(id);
      await world.clock.advance(prng.int(0, 3));
      if ([...world.stores.values()].some(({ fatals }) => fatals.length > 0)) break;
    }
    await world.clock.advance(20_000);
    t.strictSame([...waiting.values()], []);
    for (const { fatals } of world.stores.values()) t.strictSame(fatals, []);
    // The stores must be able to reload what they have written.
    for (const storeId of [1, 2, 3]) {
      await world.crashStore(storeId);
      await world.startStore(storeId);
    }
    await world.leaderOf(1);
    await world.close();
  });
}
