import { z } from 'zod';
import { clusterRecordPrefix, parseRecord, setRecord } from './cluster_records.js';
import type { PlacementCommand } from './commands.js';
import type { MetadataTable } from './tables/metadata_table.js';

const recordName = 'slow-stores';
export const slowMarksKey = clusterRecordPrefix + recordName;

const markSchema = z.object({
  storeId: z.number(),
  cause: z.enum(['cpu', 'disk', 'reads', 'network']),
  /** The measurements for which the store was marked. */
  evidence: z.string(),
  /** How often in a row the store was slow again soon after its mark was removed. */
  relapses: z.number(),
});
const recordSchema = z.array(markSchema);

/**
 * The mark of a slow store. Marks are replicated, so that a new placement leader does not move leaders back
 * to a slow store, and so that every member can tell clients about them.
 */
export type SlowMark = Readonly<z.output<typeof markSchema>>;
export type SlowCause = SlowMark['cause'];

export function readSlowMarks(metadata: MetadataTable): SlowMark[] {
  return parseRecord(metadata.get(slowMarksKey), recordSchema) ?? [];
}

export function setSlowMarks(marks: readonly SlowMark[]): PlacementCommand {
  return setRecord(recordName, marks);
}

const causeTexts: Readonly<Record<SlowCause, string>> = {
  cpu: 'is short of CPU',
  disk: 'has a slow disk',
  reads: 'reads its tables slowly',
  network: 'has a lossy network',
};

/** Describes a mark as a predicate of "store 2". */
export function describeSlowMark({ cause, evidence }: SlowMark): string {
  return `${causeTexts[cause]} (${evidence})`;
}
