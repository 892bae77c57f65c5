/** The kinds of the events in placement's event log. */
export const eventKinds = ['store', 'shard', 'keyspace', 'settings', 'placement', 'upgrade', 'recovery'] as const;
export type EventKind = (typeof eventKinds)[number];
