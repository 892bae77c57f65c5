import { schemaIssueLimits as limits } from '../../limits.js';

/** A part of a value that a codec cannot store. The message has the part's path and type, but none of its data. */
export class Refusal extends TypeError {
  readonly #problem: string;
  readonly #path: string[] = [];

  constructor(type: string, remedy: string) {
    super(`value is ${type}: ${remedy}`);
    this.#problem = `is ${type}: ${remedy}`;
  }

  /** Prepends a step to the path while the stack unwinds, so that a valid value does not pay for paths. */
  static within(error: unknown, name: string | number): unknown {
    if (!(error instanceof Refusal)) return error;
    error.#path.unshift(formatStep(name));
    if (error.#path.length > limits.pathDepth) error.#path.splice(limits.pathDepth, Infinity, '...');
    error.message = `value${error.#path.join('')} ${error.#problem}`;
    return error;
  }
}

function formatStep(name: string | number): string {
  if (typeof name === 'number') return `[${name}]`;
  const short = name.length > limits.keyLength ? `${name.slice(0, limits.keyLength)}...` : name;
  return /^[A-Za-z_$][\w$]*$/.test(short) ? `.${short}` : `[${JSON.stringify(short)}]`;
}

export function describeType(value: unknown): string {
  if (value === null || value === undefined) return String(value);
  if (typeof value !== 'object') return `a ${typeof value}`;
  const tag: unknown = Reflect.get(value, Symbol.toStringTag);
  const { name = '' } = (value.constructor as { name?: string } | undefined) ?? {};
  const type = name === '' || name === 'Object' ? tag : name;
  return typeof type === 'string' ? `an instance of ${type}` : 'an object with a prototype of its own';
}
