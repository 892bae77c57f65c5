import { decodeCommand } from '../../../placement/state/command_codec.js';
import type { PlacementCommand } from '../../../placement/state/commands.js';
import { decodeFormat1Entry } from './codec.js';

/**
 * The commands that change what a backup contains. They are the same as today, as are the rows of the
 * placement state. The others concern stores, replicas and operators, which a migration does not carry over.
 */
const migratedKinds: ReadonlySet<PlacementCommand['kind']> = new Set([
  'bootstrap',
  'createKeyspace',
  'addShards',
  'abandonKeyspace',
  'markKeyspaceReady',
  'setKeyspaceRules',
  'setMetadata',
  'deleteMetadata',
] as const);

/** Decodes an entry of the placement log in directory format 1. */
export function decodeFormat1PlacementEntry(data: Buffer): PlacementCommand[] {
  const commands = decodeFormat1Entry(data).map(({ bytes }) => decodeCommand(bytes));
  return commands.filter(({ kind }) => migratedKinds.has(kind));
}
