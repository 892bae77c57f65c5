/** The limits of the session table in directory format 1. Replay must use the values of that release. */
export const format1SessionsMax = 4_096;
export const format1SequencesMax = 4_096;
/** For this many entries after a merge, a session of format 1 keeps a low watermark for each former shard. */
export const format1PartEntries = 4_096;
