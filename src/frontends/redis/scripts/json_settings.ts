import { LuaError, type LuaFunction, type LuaValue, numberDigitsMax } from './lua_value.js';

const integerMax = 2 ** 31 - 1;

/** The settings of `cjson`. */
export interface JsonSettings {
  readonly encodeDepthMax: number;
  readonly decodeDepthMax: number;
  readonly digits: number;
  /** An array is too sparse if it is longer than `sparseFrom`, and than `sparseRatio` times its values. */
  readonly sparseFrom: number;
  readonly sparseRatio: number;
  /** Whether an array that is too sparse becomes an object. Otherwise it is an error. */
  readonly convertsSparse: boolean;
  /** Whether NaN and the infinities are encoded, or 'null' if they become that. */
  readonly encodesInvalid: boolean | 'null';
  /** These two are only reported back. There is no buffer, and decode() accepts only the numbers of JSON. */
  readonly keepsBuffer: boolean;
  readonly decodesInvalid: boolean;
}

/** The defaults of Redis. */
export const defaultJsonSettings: JsonSettings = {
  encodeDepthMax: 1_000,
  decodeDepthMax: 1_000,
  digits: numberDigitsMax,
  sparseFrom: 10,
  sparseRatio: 2,
  convertsSparse: false,
  encodesInvalid: false,
  keepsBuffer: true,
  decodesInvalid: true,
};

/** The settings of the running script. The owner of the interpreter resets them before each script. */
export interface JsonState {
  settings: JsonSettings;
}

/** Checks an argument, and returns the value of its setting. `subject` names the argument in an error. */
type Parser<Value> = (value: LuaValue, subject: string) => Value;

function integerIn(min: number, max: number): Parser<number> {
  return (value, subject) => {
    const integer = typeof value === 'number' || typeof value === 'string' ? Math.trunc(Number(value)) : NaN;
    if (integer >= min && integer <= max) return integer;
    throw new LuaError(`bad argument ${subject} (expected integer between ${min} and ${max})`);
  };
}

const parseSwitch: Parser<boolean> = (value, subject) => {
  if (typeof value === 'boolean') return value;
  if (value === 'on' || value === 'off') return value === 'on';
  throw new LuaError(`bad argument ${subject} (expected a boolean, 'on' or 'off')`);
};

/** Returns the functions that configure `cjson`. Each returns its settings, and a nil argument keeps one. */
export function jsonSettingFunctions(state: JsonState): Readonly<Record<string, LuaFunction>> {
  const setting =
    <Name extends keyof JsonSettings>(name: Name, parse: Parser<JsonSettings[Name]>): Parser<LuaValue> =>
    (value, subject) => {
      if (value !== undefined) state.settings = { ...state.settings, [name]: parse(value, subject) };
      return state.settings[name];
    };
  const parameters: Readonly<Record<string, readonly Parser<LuaValue>[]>> = {
    encode_max_depth: [setting('encodeDepthMax', integerIn(1, integerMax))],
    decode_max_depth: [setting('decodeDepthMax', integerIn(1, integerMax))],
    encode_number_precision: [setting('digits', integerIn(1, numberDigitsMax))],
    encode_sparse_array: [
      setting('convertsSparse', parseSwitch),
      setting('sparseRatio', integerIn(0, integerMax)),
      setting('sparseFrom', integerIn(0, integerMax)),
    ],
    encode_invalid_numbers: [
      setting('encodesInvalid', (value, subject) => (value === 'null' ? value : parseSwitch(value, subject))),
    ],
    decode_invalid_numbers: [setting('decodesInvalid', parseSwitch)],
    encode_keep_buffer: [setting('keepsBuffer', parseSwitch)],
  };
  return Object.fromEntries(
    Object.entries(parameters).map(([name, all]): [string, LuaFunction] => [
      name,
      (args) => all.map((apply, at) => apply(args[at], `#${at + 1} to '${name}'`)),
    ]),
  );
}
