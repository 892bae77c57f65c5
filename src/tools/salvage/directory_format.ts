import { decodeCommand } from '../../../placement/state/command_codec.js';
import type { PlacementCommand } from '../../../placement/state/commands.js';
import type { ShardStateRow } from '../../../store/shard/session_table.js';
import type { ShardStateMachine } from '../../../store/shard/shard_state_machine.js';
import { loadSessions } from '../../../store/snapshots/shard_snapshot.js';
import type { Engine } from '../../storage/engine.js';
import { sessionRange } from '../../storage/keys.js';
import type { ApplyContext, StagedSnapshot } from '../../consensus/host/host.js';
import { openStagedSnapshot } from '../../consensus/host/snapshots/staging.js';
import type { LogEntry } from '../../raft/message.js';
import { formatVersion, segmentSeed } from '../../consensus/log/format.js';
import { NodeDisk, openReadOnly } from '../../consensus/log/node_disk.js';
import { type Command, decodeEntryPayload, decodeEntryStamp, type EntryStamp } from '../../net/wire/entry_codec.js';

/** The parts of reading a data directory that depend on its format. */
export interface DirectoryFormat {
  /** The version in the segment headers of its Raft log. */
  readonly logVersion: number;
  segmentSeed(logId: Buffer, sequence: number): number;
  /** Converts a copy of the database so that the current engine can open it. */
  prepareEngine?(path: string, cacheBytes: number): Promise<void>;
  decodePlacementEntry(data: Buffer): PlacementCommand[];
  /** Called once for each store, because the result may keep state. */
  createStoreFormat(): StoreFormat;
}

/** What salvage needs for the directories of old releases (src/migration). */
export interface OldDirectories {
  readonly format: DirectoryFormat;
  /** Whether a parsed identity file belongs to a directory of that format. */
  readonly hasFormat: (kind: 'store' | 'placement', identity: unknown) => boolean;
  /** @throws DirectoryInUseError if a server runs that does not lock its directory */
  readonly checkStopped: (path: string) => void;
}

export interface DecodedPayload {
  readonly commands: readonly Command[];
  readonly stamp: EntryStamp;
}

/** The parts of reading a store that depend on its directory format. */
export interface StoreFormat {
  /** Loads the sessions of a shard, and returns the rows for its ShardState. */
  loadSessions(engine: Engine, shardId: number): Promise<Iterable<ShardStateRow>>;
  openStaged(path: string): Promise<StagedSnapshot>;
  decode(data: Buffer): DecodedPayload;
  /** See StateMachineHooks.keysToRead(). */
  keysToRead(machine: ShardStateMachine, commands: readonly Command[], isWhole: boolean): readonly Buffer[];
  apply(machine: ShardStateMachine, entry: LogEntry, commands: readonly Command[], ctx: ApplyContext): void;
  /** Converts a stored value to a row (src/net/wire/row_codec.ts). */
  toRow(value: Buffer): Buffer;
}

class ReadOnlyDisk extends NodeDisk {
  override open = openReadOnly;
}

const currentStoreFormat: StoreFormat = {
  loadSessions: async (engine, shardId) => (await loadSessions(engine, sessionRange(shardId))).get(shardId) ?? [],
  openStaged: (path) => openStagedSnapshot(new ReadOnlyDisk(), path),
  decode: (data) => ({ commands: decodeEntryPayload(data), stamp: decodeEntryStamp(data) }),
  keysToRead: (machine, commands, isWhole) => machine.keysToRead(commands, isWhole) ?? [],
  apply: (machine, { index, term }, commands, ctx) => void machine.apply(index, term, commands, ctx),
  toRow: (value) => value,
};

/** Directory formats 2 and later, which the servers' own code reads. */
export const currentFormat: DirectoryFormat = {
  logVersion: formatVersion,
  segmentSeed,
  decodePlacementEntry: (data) => decodeEntryPayload(data).map(({ bytes }) => decodeCommand(bytes)),
  createStoreFormat: () => currentStoreFormat,
};
