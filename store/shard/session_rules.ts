import { isHashedSession } from '../../src/access/session_owner.js';
import type { EvictionBound } from '../../src/gen/skerry/v1/kv.js';
import type { EvictedIds, ForgottenSessions } from './forgotten_sessions.js';
import type { WriteKeys } from './key_watermarks.js';
import type { ActiveSession } from './session_record.js';
import { failWithoutMigration } from './unknown_command.js';

export type ActiveSessions = ReadonlyMap<number, ActiveSession>;

/** The part of the apply rules (apply_rules.ts) that a session table uses. */
export interface SessionRules {
  /** The number of a client's full windows that a session holds. With two, a merge loses no outcome. */
  readonly keptWindows: number;
  /** Whether the copy of a table keeps the order in which its sessions were used. */
  readonly ranksSessions: boolean;
  readonly isHashedSession: (sessionId: number) => boolean;
  /** Returns the session that a full table must remove. Null if a leader archives the surplus instead. */
  readonly evictSession: ((forgotten: ForgottenSessions, sessions: ActiveSessions) => number) | null;
  /** Called only for a table that has evictions. */
  readonly getEvictionRules: () => EvictionRules;
}

/** The effects of evictions, which last until a command has aged them. */
export interface EvictionRules {
  /** Whether the outcome of a write may have been lost with a session that is not active. */
  mayHaveLost(evicted: EvictedIds, sessionId: number, sequence: number, keys?: WriteKeys): boolean;
  /** Likewise, for the bound of a session that is active again. */
  isWithinBound(bound: EvictionBound | undefined, sequence: number, keys?: WriteKeys): boolean;
  /** Tells a session that has just become active what evictions may have lost of it. */
  markSession(evicted: EvictedIds, sessionId: number, session: ActiveSession): void;
  /** Applies an AgeEvictionsCommand at a log index. Returns the sessions that it has changed. */
  age(forgotten: ForgottenSessions, sessions: ActiveSessions, lastIndex: number, index: number): number[];
}

export const presentSessionRules: SessionRules = {
  keptWindows: 2,
  ranksSessions: true,
  isHashedSession,
  evictSession: null,
  getEvictionRules: () => failWithoutMigration('evicted sessions'),
};
