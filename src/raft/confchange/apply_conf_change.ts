import { ConfChangeTransition, encodeConfChange, leaveJoint, type ConfChange } from './conf_change.js';
import { enterJoint, isVoter, leaveJointChange, simpleChange, type ChangeOutcome } from './conf_state.js';
import type { Core } from '../core.js';
import { EntryType, none, type ConfState } from '../message.js';
import { proposeAsLeader } from '../propose.js';
import { maybeCommit, maybeSendAppend } from '../replication.js';
import { becomeFollower } from '../roles/transitions.js';

/**
 * As in etcd, a membership change takes effect when it is applied, not when it is appended as in chapter 4 of
 * the thesis.
 */

/**
 * Applies a committed change when the state machine reaches its entry. A change that is invalid for the
 * current configuration is ignored. Every replica makes the same decision, because all of them apply the same
 * entries to the same configuration.
 */
export function applyConfChange(core: Core, change: ConfChange): ConfState {
  const before = core.supersededConf ?? core.conf;
  const outcome = computeOutcome(before, change);
  if (!outcome.ok) return before;
  if (core.supersededConf === null) switchTo(core, outcome.conf, outcome.kept);
  else core.supersededConf = outcome.conf;
  return outcome.conf;
}

/** Returns the configuration after a committed change, for a caller that replays a log without a core. */
export function confStateAfter(conf: ConfState, change: ConfChange): ConfState {
  const outcome = computeOutcome(conf, change);
  return outcome.ok ? outcome.conf : conf;
}

function computeOutcome(conf: ConfState, change: ConfChange): ChangeOutcome {
  if (change.changes.length === 0) return leaveJointChange(conf);
  if (change.transition === ConfChangeTransition.Auto && change.changes.length === 1) {
    return simpleChange(conf, change.changes);
  }
  return enterJoint(conf, change.transition !== ConfChangeTransition.JointExplicit, change.changes);
}

function switchTo(core: Core, conf: ConfState, kept: ReadonlySet<number>): void {
  core.conf = conf;
  const { leadership } = core;
  if (leadership === null) return;
  // Probe a new member at the last entry first.
  leadership.peers.reconfigure(conf, kept, Math.max(core.log.lastIndex(), 1), leadership.reads.round);
  if (!isVoter(conf, core.id)) {
    if (core.config.stepDownOnRemoval) becomeFollower(core, core.term, none);
    return;
  }
  if (!isVoter(conf, leadership.transferee)) leadership.transferee = none;
  // The new quorum may commit more entries. New members get their first append now instead of waiting for the
  // next proposal.
  if (maybeCommit(core, leadership) && core.config.eager) return;
  for (const peer of leadership.peers.all) if (peer.id !== core.id) maybeSendAppend(core, peer, false);
}

/** Called after entries are applied. Proposes to leave the joint configuration if it has `autoLeave` set. */
export function onApplied(core: Core): void {
  const { leadership } = core;
  if (leadership === null || !core.conf.autoLeave || core.log.applied < leadership.pendingConfIndex) return;
  // This proposal is dropped during a leadership transfer. The next leader proposes it again when it applies
  // its first entry.
  proposeAsLeader(core, leadership, [{ type: EntryType.EntryConfChangeV2, data: encodeConfChange(leaveJoint) }]);
}
