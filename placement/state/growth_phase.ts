import { z } from 'zod';
import { clusterRecordPrefix, parseRecord, setRecord } from './cluster_records.js';
import type { ClusterState } from './cluster_state.js';
import type { PlacementCommand } from './commands.js';

const recordName = 'growth';
const phaseSchema = z.enum(['single', 'replicated']);
type GrowthPhase = z.output<typeof phaseSchema>;

/** Returns undefined for a cluster that did not begin as an embedded database (leader/growth.ts). */
export function readGrowthPhase({ metadata }: ClusterState): GrowthPhase | undefined {
  return parseRecord(metadata.get(clusterRecordPrefix + recordName), phaseSchema);
}

export function setGrowthPhase(phase: GrowthPhase): PlacementCommand {
  return setRecord(recordName, phase);
}
