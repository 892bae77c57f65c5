export type RecoveryErrorReason =
  /** The configuration or the data directory cannot be used for a recovery. */
  | 'INVALID_TARGET'
  | 'STORE_UNAVAILABLE'
  | 'CLUSTER_MISMATCH'
  | 'VERSION_UNSUPPORTED'
  | 'NO_CATALOG'
  /** The placement service is working, or the member to be recovered is running. */
  | 'PLACEMENT_ALIVE'
  | 'PLAN_CHANGED';

/** A placement recovery cannot continue. The message names the cause and the remedy. */
export class PlacementRecoveryError extends Error {
  override readonly name = 'PlacementRecoveryError';
  readonly reason: RecoveryErrorReason;

  constructor(reason: RecoveryErrorReason, message: string) {
    super(message);
    this.reason = reason;
  }
}
