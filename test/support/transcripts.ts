import { blocks } from './pages.js';

export interface TranscriptStep {
  readonly command: string;
  readonly output: string;
}

/** Returns the commands in the console blocks of a page, each with the output that the page shows. */
export function readTranscript(page: string): TranscriptStep[] {
  const steps = blocks(page, 'console')
    .join('')
    .matchAll(/^\$ (.*)\n((?:(?!\$ ).*\n)*)/gm);
  return Array.from(steps, ([, command = '', output = '']) => ({ command, output }));
}

/** On a busy machine, health can also warn of slow stores. Its verdict and its problems stay as they are. */
export function removeSlowStoreWarnings(output: string): string {
  return output
    .replace(/(?<=^healthy\n)PROBLEM +COMMAND\n(?=warning: store \d+ (was|is marked as) slow)/m, '')
    .replace(/^warning: store \d+ (was|is marked as) slow.*\n/gm, '');
}
