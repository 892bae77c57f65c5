/** The options of a PlacementSession whose store has no requests to report. */
export const noActivity = {
  activity: { take: () => undefined, resend: () => undefined },
  audit: {
    hasUnsent: false,
    take: () => ({ records: [], roleChanges: [] }),
    acknowledge: () => undefined,
    resend: () => undefined,
    stop: () => undefined,
  },
};
