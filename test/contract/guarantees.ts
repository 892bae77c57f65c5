import type { Test } from 'tap';
import { Cast } from './cast.js';
import type { EmbeddedStage } from './embedded_stage.js';
import { type EntryPointName, entryPointNames, entryPoints } from './entry_points.js';
import { checkAccess } from './scenarios/access.js';
import { checkLimits, checkValues } from './scenarios/arguments.js';
import { checkIsolation, checkKnownOutcomes, checkNoNeedlessRefusal } from './scenarios/bursts.js';
import { checkOtherDirectory, checkOwnerExit } from './scenarios/embedded.js';
import { checkCancellations, checkSlowLink, checkUnreadStreams } from './scenarios/flow.js';
import { checkClosing, checkFrozenHolder, playFrozenHolder } from './scenarios/locks.js';
import { checkLostQuorum } from './scenarios/lost_quorum.js';
import { checkOtherCluster } from './scenarios/other_cluster.js';
import { checkOverload } from './scenarios/overload.js';
import { checkFrozenClient, checkRecipes } from './scenarios/recipes.js';
import { checkRollingRestart } from './scenarios/rolling_restart.js';
import { checkStoreFault } from './scenarios/store_faults.js';
import type { Stage } from './stage.js';

/**
 * The contract: what every entry point guarantees. Each row is one scenario on real processes, which all
 * drivers play concurrently. docs/guarantees.md shows this table.
 */
export interface Guarantee {
  readonly text: string;
  /** The entry points to which it does not apply, with the reason. */
  readonly exceptions: Readonly<Partial<Record<EntryPointName, string>>>;
  /** Those to which it applies only with TLS. */
  readonly needsTls?: Readonly<Partial<Record<EntryPointName, string>>>;
  readonly check: (t: Test, stage: Stage, names: readonly EntryPointName[]) => Promise<void>;
  /** The scenario for an embedded database, unless that is an exception. */
  readonly checkEmbedded?: (t: Test, stage: EmbeddedStage, names: readonly EntryPointName[]) => Promise<void>;
}

const noNetwork = 'An embedded database has one store and no network.';
const noLocks = 'The protocol has no locks.';
const clientTimeouts = "Only the client's own timeout or `PING` can detect a frozen server.";
const needsIdentity = 'Without TLS, a store cannot serve this port once access control is required.';
const withoutRecipes = Object.fromEntries(
  entryPointNames
    .filter((name) => !entryPoints[name].hasRecipes)
    .map((name) => [name, 'The protocol does not have the transactions, queues and leases of the native data model.']),
);

export const guarantees: readonly Guarantee[] = [
  {
    text: 'A client never uses another cluster that has taken over an address.',
    exceptions: { Redis: 'The protocol does not name a cluster. Give each cluster its own CA or its own tokens.' },
    check: checkOtherCluster,
    checkEmbedded: checkOtherDirectory,
  },
  {
    text: 'A stream, lock or lease at a store that is cut off moves or fails within 10 s.',
    exceptions: { Embedded: noNetwork },
    check: (t, stage, names) => checkStoreFault(t, stage, names, 'cutOff'),
  },
  {
    text: 'The same holds at a store that is stopping, behind a TCP proxy.',
    exceptions: {},
    check: (t, stage, names) => checkStoreFault(t, stage, names, 'stopping'),
    checkEmbedded: checkOwnerExit,
  },
  {
    text: 'The same holds at a store that is frozen, behind an HTTP/2 proxy.',
    exceptions: {
      Embedded: 'A frozen owner keeps the directory. Calls time out, and streams wait until it continues or dies.',
      Redis: clientTimeouts,
      'Deno KV': "A watch has keepalives, but Deno's clients do not time out without them.",
    },
    check: (t, stage, names) => checkStoreFault(t, stage, names, 'frozen'),
  },
  {
    text: 'Readers that do not read cost a store bounded memory.',
    exceptions: {},
    check: checkUnreadStreams,
    checkEmbedded: checkUnreadStreams,
  },
  {
    text: 'Behind a TCP or HTTP/2 proxy, a healthy holder keeps its lock, and a frozen one loses it within its TTL.',
    exceptions: { Redis: noLocks, 'Deno KV': noLocks },
    check: checkFrozenHolder,
    checkEmbedded: (t, stage, names) => playFrozenHolder(new Cast(t, stage, names)),
  },
  {
    text: 'Concurrent transactions apply once, with their messages. Multi-get, count and range deletion agree with them.',
    exceptions: withoutRecipes,
    check: checkRecipes,
    checkEmbedded: checkRecipes,
  },
  {
    text: 'Behind an HTTP/2 proxy, a healthy client keeps its message and lease. A frozen one loses them and blocks no key.',
    exceptions: withoutRecipes,
    check: checkFrozenClient,
    checkEmbedded: checkFrozenClient,
  },
  {
    text: 'If one key is overloaded, some calls succeed, the others get a typed error, and locks and leases survive.',
    exceptions: withoutRecipes,
    check: checkOverload,
    checkEmbedded: checkOverload,
  },
  {
    text: 'A rolling restart with resets and GOAWAYs cancels no handler, repeats no message and loses no lock or lease.',
    exceptions: {
      ...withoutRecipes,
      Embedded: noNetwork,
      Gateway: 'The caller must itself continue at another store, with its receipts, tokens and revisions.',
    },
    check: checkRollingRestart,
  },
  {
    text: 'Keys, values, writes and watches work at their limits. Above them, the error is typed and nothing is applied.',
    exceptions: {},
    check: checkLimits,
    checkEmbedded: checkLimits,
  },
  {
    text: 'A slow link that makes progress is not dropped.',
    exceptions: { Embedded: noNetwork },
    check: checkSlowLink,
  },
  {
    text: 'Cancelling many streams does not harm the others.',
    exceptions: { Redis: 'A subscription ends with a command or with its own connection.' },
    check: checkCancellations,
    checkEmbedded: checkCancellations,
  },
  {
    text: 'A value or bound means what the caller passed, or is rejected.',
    exceptions: {},
    check: checkValues,
    checkEmbedded: checkValues,
  },
  {
    text: 'Closing and exiting release locks and leases, leave wait queues and never hang.',
    exceptions: { 'Deno KV': noLocks },
    check: checkClosing,
    checkEmbedded: checkClosing,
  },
  {
    text: 'While one shard has no quorum, calls for other keys do not wait for it, and no call outlasts its timeout.',
    exceptions: { Embedded: noNetwork },
    check: checkLostQuorum,
  },
  {
    text: 'A backlog of calls for a shard without a quorum makes no call for another shard fail.',
    exceptions: { Embedded: noNetwork },
    check: checkIsolation,
  },
  {
    text: 'A burst or spike that can be served within its timeout is not refused.',
    exceptions: {},
    check: checkNoNeedlessRefusal,
    checkEmbedded: checkNoNeedlessRefusal,
  },
  {
    text: 'In a burst of writes, each has a known outcome after a failover, a split or a merge.',
    exceptions: { Embedded: noNetwork },
    check: checkKnownOutcomes,
  },
  // It comes last, because it enables access control.
  {
    text: 'A user stores and learns nothing without a grant, also after a revocation. Internal records stay internal.',
    exceptions: { Embedded: 'A user who can open the directory can also read its files.' },
    needsTls: { Redis: needsIdentity, 'Deno KV': needsIdentity },
    check: checkAccess,
  },
];
