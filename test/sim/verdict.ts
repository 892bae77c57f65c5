/** A safety property was violated (exit code 11). */
export class SafetyError extends Error {
  override readonly name = 'SafetyError';
}

/** The cluster did not converge after the faults stopped (exit code 12). */
export class LivenessError extends Error {
  override readonly name = 'LivenessError';
}

/** A checker was inconclusive, which never counts as a pass (exit code 13). */
export class UndecidedError extends Error {
  override readonly name = 'UndecidedError';
}

export type FailureKind = 'crash' | 'safety' | 'liveness' | 'unknown';

/** Any other error, such as a failed assertion or a bug in the simulator, is a crash (exit code 10). */
export function classifyFailure(error: unknown): FailureKind {
  if (error instanceof SafetyError) return 'safety';
  if (error instanceof LivenessError) return 'liveness';
  return error instanceof UndecidedError ? 'unknown' : 'crash';
}

export const exitCodes: Readonly<Record<FailureKind, number>> = { crash: 10, safety: 11, liveness: 12, unknown: 13 };
