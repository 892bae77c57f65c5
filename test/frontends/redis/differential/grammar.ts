import { must } from '../../../../src/base/assert.js';
import type { Prng } from '../../../../src/base/prng.js';

export function pick<T>(random: Prng, choices: readonly T[]): T {
  return must(choices[random.int(0, choices.length - 1)], 'there is a choice');
}

/**
 * Expands a template to random words. `(a | b)` is a choice, `(a | b)+` repeats it up to three times, and
 * `[a | b]` is optional. `fill` returns the words for a placeholder such as `<score>`.
 */
export function expand(template: string, random: Prng, fill: (placeholder: string) => readonly string[]): string[] {
  const expandTokens = (tokens: readonly string[]): string[] => {
    const words: string[] = [];
    for (let at = 0; at < tokens.length; at++) {
      const token = tokens[at] ?? '';
      if (token === '(' || token === '[') {
        const { choices, end } = parseGroup(tokens, at);
        const times = token === '[' ? Number(random.chance(0.4)) : tokens[end] === ')+' ? random.int(1, 3) : 1;
        for (let done = 0; done < times; done++) words.push(...expandTokens(pick(random, choices)));
        at = end;
      } else words.push(...(token.startsWith('<') ? fill(token.slice(1, -1)) : [token]));
    }
    return words;
  };
  return expandTokens(template.match(/\)\+|[[\]()|]|[^\s[\]()|]+/g) ?? []);
}

/** Returns the alternatives of the group that opens at `start`, and the position of its closing bracket. */
function parseGroup(tokens: readonly string[], start: number): { choices: string[][]; end: number } {
  const choices: string[][] = [[]];
  let depth = 0;
  for (let at = start + 1; at < tokens.length; at++) {
    const token = tokens[at] ?? '';
    if (/^[[(]/.test(token)) depth++;
    if (/^[\])]/.test(token) && depth-- === 0) return { choices, end: at };
    if (token === '|' && depth === 0) choices.push([]);
    else choices.at(-1)?.push(token);
  }
  throw new Error(`a bracket is not closed in: ${tokens.join(' ')}`);
}
