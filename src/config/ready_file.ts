import { writeFileSync } from 'node:fs';
import type { Logger } from '../base/logger.js';

/**
 * Copies the ready line to the file that SKERRY_READY_FILE names, if any. A health check finds the server's
 * ports there, however the server was configured (deploy/health_check.js).
 */
export function writeReadyFile(line: string, logger: Logger): void {
  const path = process.env['SKERRY_READY_FILE'] ?? '';
  if (path === '') return;
  try {
    writeFileSync(path, line);
  } catch (error) {
    // The image always sets the variable, so this must not stop a server whose health nobody checks this way.
    logger.warn({ err: error, path }, 'cannot write SKERRY_READY_FILE; the health check will fail');
  }
}
