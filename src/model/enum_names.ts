type Hyphenated<Name extends string> = Name extends `${infer Head}_${infer Tail}`
  ? `${Head}-${Hyphenated<Tail>}`
  : Name;

/** The names that users see for the values of a generated enum: INCOMING_VOTER becomes `incoming-voter`. */
export type EnumName<Values> =
  Hyphenated<Lowercase<Exclude<keyof Values & string, 'UNSPECIFIED' | 'UNRECOGNIZED'>>> | 'unknown';

export function toEnumName<Values extends Readonly<Record<string, number>>>(
  values: Values,
  value: number,
): EnumName<Values> {
  const name = Object.keys(values).find((key) => value > 0 && values[key] === value) ?? 'unknown';
  return name.toLowerCase().replaceAll('_', '-') as EnumName<Values>;
}
