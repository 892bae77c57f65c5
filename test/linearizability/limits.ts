/**
 * Configurations that the search may visit for one key before it gives up with "unknown". Random linearizable
 * histories of 1,000 operations by 10 clients with values written once take some 1,300
 * (test/linearizability/properties.test.ts prints them).
 */
export const statesPerKeyMax = 1_000_000;
/** How many operations of the longest valid prefix a violation report shows. */
export const shownPrefixOperations = 6;
/** How many operations that could not be linearized a violation report shows. */
export const shownBlockedOperations = 12;
/** How many operations that need a value about to be overwritten a violation report shows. */
export const shownWaitingOperations = 3;
