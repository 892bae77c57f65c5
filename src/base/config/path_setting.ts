import { z } from 'zod';
import { hasUnexpandedTilde, tildeProblem } from './tilde_path.js';

/** The schema of every setting that names a file or a directory. */
export const pathSetting: z.ZodString = z.string().refine((path) => !hasUnexpandedTilde(path), tildeProblem);
