import { must } from '../../../../src/base/assert.js';
import { Prng } from '../../../../src/base/prng.js';
import { extractKeys } from '../../../../src/frontends/redis/commands/command.js';
import { commands as keyCommands } from '../../../../src/frontends/redis/commands/index.js';
import { RedisError } from '../../../../src/frontends/redis/protocol/reply.js';
import { type ArgumentContext, argumentKinds, memberAt } from './arguments.js';
import { expand, pick } from './grammar.js';
import type { Command } from './resp_client.js';
import { families, genericTemplates, scripts } from './templates.js';

/** How the commands of a step are sent: as they are, in one transaction, or each in a script. */
export type Mode = 'plain' | 'multi' | 'call' | 'pcall' | 'pcall3';

export interface Step {
  readonly mode: Mode;
  readonly commands: readonly Command[];
}

/** A sequence of steps that starts with empty databases. */
export interface Episode {
  readonly protocol: 2 | 3;
  /** If true, all steps are sent before the first reply is read. */
  readonly isPipelined: boolean;
  readonly steps: readonly Step[];
}

/**
 * The sizes of a family's two keys. The large ones exceed the pages of a scan (128 and 1,000 rows) and one
 * Raft command (4,096 rows), and the first also exceeds the largest page (10,000 rows).
 */
const sizes = { small: [8, 5], medium: [300, 140], large: [10_100, 4_200] } as const;
export type Scale = keyof typeof sizes;

/** The commands with more than one invalid argument. It is unspecified which one their error names. */
export const ambiguous = new WeakSet<Command>();

const modes: readonly Mode[] = ['plain', 'plain', 'plain', 'plain', 'multi', 'multi', 'call', 'pcall'];
/** The families whose keys can hold anything. The others rely on what their own commands have written. */
const sharedFamilies = ['string', 'hash', 'list', 'set', 'zset', 'stream'];
/** A shifted argument could become a short expiry, an endless timeout, or the cursor of a scan. */
const positional = /econds>|<timeout|<cursor>|<lua:|;/;

class Generator implements ArgumentContext {
  readonly random: Prng;
  readonly size: number;
  readonly protocol: 2 | 3;
  readonly #family: string;
  #counter = 0;

  constructor(random: Prng, family: string, scale: Scale) {
    this.random = random;
    this.size = sizes[scale][0];
    this.protocol = random.chance(0.5) ? 2 : 3;
    this.#family = family;
  }

  readonly next = (): number => this.#counter++;

  /** Returns the steps that create a key. */
  fill(family: string, suffix: string, size: number): Step[] {
    const { fill, prepare = [] } = must(families[family], 'the family exists');
    const key = `${family}:${suffix}`;
    const members = Array.from({ length: size }, (_, at) => memberAt(at));
    const parts = [fill(key, members), ...prepare.map((template) => this.#expand(template, key))];
    return parts.map((commands) => ({ mode: 'plain', commands }));
  }

  step(genericShare: number): Step {
    const { random } = this;
    const { templates } = must(families[this.#family], 'the family exists');
    const some = (): Command[] =>
      this.#expand(pick(random, random.chance(genericShare) ? genericTemplates : templates));
    // A map loses its order in a Lua table, and only RESP3 marks it as a map that can be sorted.
    const mode = pick<Mode>(random, [...modes, this.protocol === 3 ? 'pcall3' : 'pcall']);
    const commands = mode === 'multi' ? Array.from({ length: random.int(1, 4) }, some).flat() : some();
    const isScript = commands.some(([name]) => name?.startsWith('EVAL'));
    return { mode: isScript && mode !== 'multi' ? 'plain' : mode, commands };
  }

  #key(): string {
    const { random } = this;
    const isForeign = sharedFamilies.includes(this.#family) ? random.chance(0.07) : false;
    if (isForeign) return pick(random, [...sharedFamilies.map((family) => `${family}:a`), '', '\xff{\0}']);
    return random.chance(0.03) ? 'hash:a' : `${this.#family}:${pick(random, ['a', 'a', 'a', 'b', 'b', 'c'])}`;
  }

  #expand(template: string, givenKey?: string): Command[] {
    const { random } = this;
    let [firstKey, keyCount, oddities] = [givenKey, 0, 0];
    const fill = (placeholder: string): readonly string[] => {
      if (placeholder.startsWith('lua:')) return [must(scripts[placeholder.slice(4)], 'the script exists')];
      if (placeholder === 'same') return [must(firstKey, 'a key precedes <same>')];
      if (placeholder === 'weights') return Array.from({ length: keyCount }, () => fill('weight')).flat();
      if (placeholder === 'keys') {
        keyCount = random.int(1, 3);
        return [String(keyCount), ...Array.from({ length: keyCount }, () => this.#key())];
      }
      if (placeholder === 'key') {
        const key = this.#key();
        firstKey ??= key;
        return [key];
      }
      const { usual, edges } = must(argumentKinds[placeholder], `<${placeholder}> is defined`);
      const isEdge = edges !== undefined && random.chance(0.12);
      const words = [isEdge ? pick(random, edges) : usual(this)].flat();
      // Some commands reject a count of 0.
      if (isEdge || (placeholder === 'count' && words[0] === '0')) oddities++;
      return words;
    };
    const commands: string[][] = [[]];
    for (const word of expand(template, random, fill)) {
      if (word === ';') commands.push([]);
      else commands.at(-1)?.push(word);
    }
    for (const command of commands) {
      const isMalformed = !positional.test(template) && random.chance(0.06);
      if (isMalformed) this.#malform(command);
      if (isMalformed || oddities > 1) ambiguous.add(command);
    }
    return commands;
  }

  /** Removes, adds or repeats an argument, or changes the case of all words. */
  #malform(command: string[]): void {
    const { random } = this;
    const at = random.int(1, command.length);
    pick(random, [
      () => command.splice(at, 1),
      () => command.splice(at),
      () => command.push('junk'),
      () => command.push(...command.slice(1).slice(-2)),
      () => command.splice(0, command.length, ...command.map((word) => word.replace(/^[A-Z]+$/, word.toLowerCase()))),
    ])();
  }
}

export function generateEpisode(seed: number, family: string, scale: Scale): Episode {
  const random = new Prng(seed);
  const generator = new Generator(random, family, scale);
  const [first, second] = sizes[scale];
  const others = sharedFamilies.filter((other) => other !== family);
  // Most generic commands would remove the large collections before the family's commands have used them.
  const genericShare = scale === 'small' ? 0.2 : 0.05;
  const isPipelined = random.chance(0.5);
  const steps = Array.from({ length: 50 }, () => generator.step(genericShare));
  if (scale === 'large') steps.sort((a, b) => shrinkRisk(a) - shrinkRisk(b));
  return {
    protocol: generator.protocol,
    isPipelined,
    steps: [
      ...others.flatMap((other) => generator.fill(other, 'a', 3)),
      ...generator.fill(family, 'a', first),
      ...generator.fill(family, 'b', second),
      ...steps,
    ],
  };
}

/** Orders the steps of a large episode, so that most of them find the collections still large. */
function shrinkRisk({ commands }: Step): number {
  const words = commands.flatMap((command) => command.slice(0, 10)).join(' ');
  if (/STORE\b|\b(DEL|UNLINK|RENAME(NX)?|MOVE|COPY|SELECT|P?EXPIRE(AT)?)\b/i.test(words)) return 2;
  return /TRIM|REMRANGE|M?POP\b|POPM|MAXLEN|MINID|DESTROY/i.test(words) ? 1 : 0;
}

const wrappers = {
  call: 'return redis.call(unpack(ARGV))',
  pcall: 'return redis.pcall(unpack(ARGV))',
  pcall3: 'redis.setresp(3) return redis.pcall(unpack(ARGV))',
};

/** Returns the requests that are sent for a step. */
export function requestsFor({ mode, commands }: Step): readonly Command[] {
  if (mode === 'plain') return commands;
  if (mode === 'multi') return [['MULTI'], ...commands, ['EXEC']];
  return commands.map((command) => {
    const keys = mode === 'call' ? [] : declaredKeys(command);
    return ['EVAL', wrappers[mode], String(keys.length), ...keys, ...command];
  });
}

function declaredKeys([name = '', ...args]: Command): string[] {
  const command = keyCommands[name.toUpperCase()];
  const request = args.map((arg) => Buffer.from(arg, 'latin1'));
  try {
    return command === undefined ? [] : extractKeys(command, request).map((key) => key.toString('latin1'));
  } catch (error) {
    if (error instanceof RedisError) return [];
    throw error;
  }
}
