import { writeFileSync } from 'node:fs';
import type { Logger } from '../base/logger.js';

/**
 * Copies the ready line to the file that SKERRY_READY_FILE names, if it is set. The health check
 * (deploy/health_check.js) reads the server's ports from this file, regardless of how they were configured.
 */
export function writeReadyFile(line: string, logger: Logger): void {
  const path = process.env['SKERRY_READY_FILE'] ?? '';
  if (path === '') return;
  try {
    writeFileSync(path, line);
  } catch (error) {
    // The container image always sets the variable, so a failure must not stop a server that does not use
    // this health check.
    logger.warn({ err: error, path }, 'cannot write SKERRY_READY_FILE; the health check will fail');
  }
}
