import type { z } from 'zod';
import { parseJson } from '../../src/model/text_form/literals.js';
import type { PlacementCommand } from './commands.js';
import type { MetadataEntry } from './tables/metadata_table.js';

/**
 * Placement keeps its settings, events and load history as JSON in the metadata table, under this prefix. The
 * Metadata service hides them.
 */
export const clusterRecordPrefix = 'skerry/placement-records/';

export function setRecord(name: string, value: unknown, ifVersion?: number): PlacementCommand {
  const key = clusterRecordPrefix + name;
  return { kind: 'setMetadata', key, value: Buffer.from(JSON.stringify(value)), ifVersion };
}

/** Returns undefined for a missing entry, and for one that a user wrote before the prefix was reserved. */
export function parseRecord<T>(entry: MetadataEntry | undefined, schema: z.ZodType<T>): T | undefined {
  return entry === undefined ? undefined : schema.safeParse(parseJson(entry.value.toString())).data;
}
